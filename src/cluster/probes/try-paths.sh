# shellcheck shell=bash
# Tries the ports between nodes. Three commands follow each other on all nodes, so a slow node misses nothing of a fast one.
# systemd's own tool listens, on the node's own address only. Nothing stays on the node.
#
# listen TOKEN SECONDS ADDRESS PROTOCOL:PORT...   Listens until `end`, or for SECONDS. Prints `listening PROTOCOL PORT yes|no`.
# try TOKEN SECONDS NAME   stdin: `ID PROTOCOL ADDRESS PORT` a line. Each may take SECONDS. Prints `try ID OUTCOME`, or `sent ID`.
# end TOKEN SENDERS        Prints `arrived PORT TOKEN NAME` for UDP, and `lasted` if the listeners still ran.
# shellcheck disable=SC2317 # the mode and the protocol name the functions

export LC_ALL=C
. ./until-told.sh
token=$2 folder="/run/cni-migrate-paths.$2"

listen() {
  local spec said pid own=$2
  case $own in *:*) own="[$own]" ;; esac
  when_told "$folder" "$1" stop_listeners || exit 4
  for spec in "${@:3}"; do
    # It says that it listens, or why it can't. Later it says more, to nobody.
    exec 3< <(
      trap '' HUP PIPE
      # Anybody can send to the port. Beyond 1 MB, the listener ends.
      ulimit -f 1024
      export SYSTEMD_LOG_TARGET=console SYSTEMD_LOG_LEVEL=info
      if [ "${spec%:*}" = udp ]; then set -- -d -l "$own:${spec#*:}" sh -c 'trap "" XFSZ; exec cat <&3'; else set -- -l "$own:${spec#*:}" sleep "$1"; fi
      exec systemd-socket-activate "$@" </dev/null 2>&1 >"$folder/$spec"
    )
    pid=$!
    read -r said <&3
    if [[ $said = *'Listening on'* ]] && echo "$pid" >>"$folder/pids"; then echo "listening ${spec/:/ } yes"
    else kill "$pid" 2>/dev/null; echo "listening ${spec/:/ } no"; fi
  done
}
stop_listeners() { mapfile -t pids <"$folder/pids" && rm "$folder/told" && kill "${pids[@]}"; }

try_tcp() {
  said=$(timeout "$seconds" bash -c 'exec 3<>"/dev/tcp/$1/$2"' try "$2" "$3" 2>&1)
  case $?,$said in
    0,*) echo "try $1 open" ;;
    124,*) echo "try $1 timeout" ;;
    *refused*) echo "try $1 refused" ;;
    *) echo "try $1 unreachable" ;;
  esac
}
# A single lost packet must not decide.
try_udp() {
  for _ in 1 2 3; do
    printf '%s %s\n' "$token" "$name" >"/dev/udp/$2/$3"
    read -r -t 0.03 -u 9
  done 2>/dev/null
  echo "sent $1"
}
try_icmp() {
  command -v ping >/dev/null || { echo "try $1 not-tried"; return; }
  if ping -n -c 1 -w "$seconds" "$2" >/dev/null 2>&1; then echo "try $1 open"; else echo "try $1 timeout"; fi
}
try() {
  local seconds=$1 name=$2 id protocol address port tries=()
  # Nothing is ever written to this pipe: reading it with a timeout waits without starting a program.
  exec 9<> <(:)
  while read -r id protocol address port; do
    "try_$protocol" "$id" "$address" "$port" </dev/null &
    tries+=("$!")
  done
  wait "${tries[@]}"
}

end() {
  local file said from round pid
  local -A arrived=()
  # The listener starts two programs when the first datagram comes. A round starts as many, so it is as slow as the node.
  for ((round = 0; round < 20; round++)); do
    for file in "$folder"/udp:*; do
      # A stranger's datagram need not end with a newline.
      while read -r _ from; do arrived["${file##*:} $token $from"]=1; done < <(grep -ao "$token [^ ]*\$" "$file")
    done 2>/dev/null
    [ "${#arrived[@]}" -lt "$1" ] || break
    sleep 0.05
  done
  for said in "${!arrived[@]}"; do echo "arrived $said"; done
  said=lasted
  # An empty datagram ends a listener too.
  while read -r pid; do [ -e "/proc/$pid/fd/3" ] || said=; done 2>/dev/null <"$folder/pids"
  [ ! -p "$folder/told" ] || echo "$said"
  tell "$folder"
  # The next command may look whether these ports are free.
  for ((round = 0; round < 100; round++)); do [ -d "$folder" ] || break; sleep 0.01; done
}

"$1" "${@:3}"
exit 0
