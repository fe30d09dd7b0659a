# shellcheck shell=bash
# Tries ports of other nodes, and listens on its own meanwhile. Changes nothing; all listeners end with the script.
# $1 token   $2 own name   $3 own address   $4 seconds to listen   $5 seconds to try
# Then the ports to listen on as PROTOCOL:PORT. stdin: `ID PROTOCOL ADDRESS PORT RETRY` a line.
# Prints `listening PROTOCOL PORT yes|no`, `try ID OUTCOME`, `arrived PORT TOKEN NAME`.
# systemd's own tool listens, on the node's own address only.

export LC_ALL=C
token=$1 name=$2 own=$3 listen=$4 seconds=$5
shift 5
case $own in *:*) own="[$own]" ;; esac
deadline=$(awk -v now="$(date +%s.%N)" -v more="$seconds" 'BEGIN { printf "%.3f", now + more }')
over() { awk -v now="$(date +%s.%N)" -v end="$deadline" 'BEGIN { exit !(now > end) }'; }
listeners=()
for spec in "$@"; do
  protocol=${spec%%:*} port=${spec#*:}
  if ! command -v systemd-socket-activate >/dev/null; then echo "listening $protocol $port no"; continue; fi
  if [ "$protocol" = udp ]; then
    # One line for each datagram that has our token.
    timeout "$listen" systemd-socket-activate -d -l "$own:$port" sh -c 'exec cat <&3' 2>/dev/null </dev/null > >(
      while read -r said from; do [ "$said" != "$token" ] || echo "arrived $port $said $from"; done) &
  else
    timeout "$listen" systemd-socket-activate -l "$own:$port" sleep "$listen" >/dev/null 2>&1 </dev/null &
  fi
  listeners+=("$!:$protocol:$port")
done
try_tcp() {
  while :; do
    said=$(timeout 1 bash -c 'exec 3<>"/dev/tcp/$1/$2"' try "$2" "$3" 2>&1)
    code=$?
    case $code,$said in
      0,*) outcome=open ;;
      124,*) outcome=timeout ;;
      *refused*) outcome=refused ;;
      *) outcome=unreachable ;;
    esac
    if [ "$outcome" = open ] || [ "$4" = once ] || over; then echo "try $1 $outcome"; return; fi
    sleep 0.2
  done
}
try_udp() {
  until over; do
    printf '%s %s\n' "$token" "$name" 2>/dev/null >"/dev/udp/$2/$3"
    sleep 0.3
  done 2>/dev/null
}
try_icmp() {
  command -v ping >/dev/null || { echo "try $1 not-tried"; return; }
  if ping -n -c 2 -i 0.3 -W 1 "$2" >/dev/null 2>&1; then echo "try $1 open"; else echo "try $1 timeout"; fi
}
tries=()
while read -r id protocol address port retry; do
  "try_$protocol" "$id" "$address" "$port" "$retry" </dev/null &
  tries+=("$!")
done
sleep 0.3
for one in "${listeners[@]}"; do
  IFS=: read -r pid protocol port <<<"$one"
  if kill -0 "$pid" 2>/dev/null; then echo "listening $protocol $port yes"; else echo "listening $protocol $port no"; fi
done
wait
