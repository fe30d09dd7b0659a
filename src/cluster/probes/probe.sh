# shellcheck shell=bash
# Tries to connect to targets, and prints how each attempt ended. Changes nothing but its own files.
# Both modes read targets, one a line with tabs between:
#   ID   NETWORK NAMESPACE, or `-` for the node's own   ADDRESS   PORT   tcp | wary | forbidden | http | dns:NAME
# `tcp` is a knock (knock.sh), or a whole connection to a name and where the node can't knock. `wary` is a knock or nothing.
# They make one attempt for each at the same time, inside its namespace, and give up after TIMEOUT ms.
# Results are lines with tabs too:
#   ID   START, ms since 1970   DURATION, ms   CLASS   what the server said, in base64   for http: ms until the first byte
#
# once TIMEOUT
#   Reads targets from stdin, prints results. Keeps the last line of a web server's answer.
# loop TIMEOUT FOLDER SCRATCH INTERVAL
#   Every INTERVAL ms, reads targets from FOLDER/targets and appends results to FOLDER/results. Ends when
#   the results reach 64 MiB or FOLDER/end exists, after the attempts that have begun. SCRATCH may be left behind if this is
#   killed during attempts.
#
# Starting processes is what costs CPU. So each namespace has one bash and one knocker that stay, and workers that it forks when none is
# idle: an attempt starts no process, except for DNS. It leaves a deleted pod's namespace at the next round, which must be
# able to go.

set -u
. ../../access/ssh/path.sh
export LC_ALL=C mode=$1 timeout_ms=$2 scratch interval=${5:-0}
command -v nsenter >/dev/null || { echo 'nsenter is missing' >&2; exit 3; }

printf -v seconds '%d.%03d' $((timeout_ms / 1000)) $((timeout_ms % 1000))
export seconds

. ./now.sh
. ./note-probed.sh
. ../../access/knock.sh

# Closes the connection 3. Fails if the other end does not acknowledge that, which it does at once if more than a handshake arrives.
ends_in_order() {
  local socket ends
  socket=$(readlink /proc/self/fd/3)
  ends=$(awk -v inode="${socket//[^0-9]/}" '$10 == inode { print $2, $3 }' /proc/net/tcp*)
  exec 3>&-
  # 04 is FIN_WAIT1.
  for _ in 1 2 3 4 5; do
    [ -n "$ends" ] && grep -qF "$ends 04" /proc/net/tcp* || return 0
    sleep 0.1
  done
  return 1
}

# One attempt. $4: a file of its own. Prints what bash says about a failed connection, then END, the time and the result.
attempt() {
  local reply line last=
  if [ "${3%%:*}" = dns ]; then
    if ! exec 3<>"/dev/udp/$1/$2"; then now; echo "END $at failed"; return; fi
    # A query for an A record. Bash writes line by line, and each write is a separate datagram. If a length byte is a
    # newline (10), dd joins the parts to one datagram.
    line='\x5a\x17\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00' reply=${3#dns:}.
    while [ -n "$reply" ]; do
      last=${reply%%.*} reply=${reply#*.}
      printf -v last '\\x%02x%s' "${#last}" "$last"
      line+=$last
    done
    line+='\x00\x00\x01\x00\x01'
    # shellcheck disable=SC2059 # printf turns the escapes into bytes
    case $line in
      *'\x0a'*) printf "$line" | dd bs=512 count=1 iflag=fullblock status=none >&3 ;;
      *) printf "$line" >&3 ;;
    esac
    # Bash would read one byte, and the rest of the datagram would be lost.
    timeout "$seconds" dd bs=512 count=1 status=none <&3 >"$4"
    now
    # The id, then two bytes of flags that end with RCODE. A last byte of 0 ends the text, and counts as 0.
    IFS= read -r -d '' -n 4 reply <"$4"
    printf -v line %d "'${reply:2:1}"
    printf -v last %d "'${reply:3:1}"
    if [ -z "$reply" ]; then echo "END $at failed"
    elif [ "${reply:0:2}" = $'\x5a\x17' ] && ((line & 128 && !(last & 15))); then echo "END $at ok"
    else echo "END $at dns-failed"; fi
    return
  fi
  if [ "$3" = wary ]; then now; echo "END $at other"; return; fi
  if ! exec 3<>"/dev/tcp/$1/$2"; then now; echo "END $at failed"; return; fi
  now
  if [ "$3" = forbidden ]; then
    if ends_in_order; then echo "END $at ok"; else echo "END $at half-open"; fi
    return
  fi
  if [ "$3" = http ]; then
    local connected=$at
    # A server that has already closed the connection would end this shell by a signal.
    trap '' PIPE
    case $1 in *:*) line="[$1]:$2" ;; *) line=$1:$2 ;; esac
    printf 'GET / HTTP/1.0\r\nHost: %s\r\nUser-Agent: cni-migrate\r\n\r\n' "$line" >&3
    if ! IFS= read -r -n 1 last <&3; then echo "END $connected reset"; return; fi
    now
    echo "FIRST $at"
    if [ "$mode" = once ]; then
      IFS= read -r -t 0.3 line <&3
      # Only servers that answer in HTTP get HTTP requests later.
      case $last$line in HTTP/*) ;; *) echo "END $connected other"; return ;; esac
    fi
    at=$connected
  fi
  if [ "$mode $3" = 'once http' ]; then
    last=
    for reply in {1..64}; do
      IFS= read -r -t 0.3 -n 400 line <&3 || break
      line=${line//[^[:print:]]/}
      [ -z "$line" ] || last=$line
    done
    [ -z "$last" ] || echo "SAID ${last:0:120}"
  fi
  echo "END $at ok"
}

# Makes the attempts that it reads. $1: its number. It writes that to the pipe 8 after each, so nothing has to be polled.
worker() {
  local address port kind
  while read -r address port kind; do
    attempt "$address" "$port" "$kind" "$scratch/$tag.$1.reply" </dev/null >>"$scratch/$tag.$1" 2>&1
    exec 3>&-
    echo "$1" >&8
  done
}

# Gives each target of $1 to the knocker or a worker.
begin_attempts() {
  local id address port kind n pipe
  while IFS=$'\t' read -r id _ address port kind; do
    [ -n "$id" ] || continue
    if [ -n "$knocks" ] && [[ $kind = tcp || $kind = wary ]] && [[ $address = *:* || $address != *[!0-9.]* ]]; then
      now
      n=$((workers += 1))
      ids[n]=$id starts[n]=$at
      echo "$n $address $port" >&"$knocks"
      continue
    fi
    n=
    for n in "${!idle[@]}"; do break; done
    if [ -z "$n" ]; then
      n=$((workers += 1))
      exec {pipe}> >(worker "$n")
      pids[n]=$! pipes[n]=$pipe
    fi
    unset "idle[n]"
    : >"$scratch/$tag.$n"
    now
    ids[n]=$id starts[n]=$at
    echo "$address $port $kind" >&"${pipes[n]}"
  done <<<"$1"
}

# Prints the result of attempt $1, if it has one. With $2, its time is up: then no result is a time-out, and a worker is killed.
end_attempt() {
  local n=$1 text reason='' end='' class='' said='' first='' pipe
  if [ -z "${pids[n]:-}" ]; then
    echo "$n" >&"$knocks"
    print_result
    return
  fi
  while IFS= read -r text; do
    case $text in
      END\ *) text=${text#END } && end=${text% *} class=${text#* } ;;
      FIRST\ *) first=$((${text#FIRST } - starts[n])) ;;
      SAID\ *) said=${text#SAID } ;;
      *) reason+=$text ;;
    esac
  done <"$scratch/$tag.$n" || exit 0
  if [ $# -gt 1 ]; then
    pipe=${pipes[n]}
    kill -KILL "${pids[n]}"
    exec {pipe}>&-
    unset "pids[n]" "pipes[n]"
    killed+=("$scratch/$tag.$n" "$scratch/$tag.$n.reply")
  elif [ -n "$end" ]; then idle[n]=1
  else return; fi
  print_result
}

# Prints the results of the knocks that were answered.
end_knocks() {
  local n reason end class said='' first=''
  while read -r -t 0 -u 7 && read -r -u 7 n reason; do
    [ -n "${ids[n]:-}" ] || continue
    now
    end=$at class=failed
    [ "$reason" != ok ] || class=ok
    print_result
  done
}

# Ends the attempt `n`, by the variables of its caller. Without `end`, its time is up.
print_result() {
  if [ -z "$end" ]; then
    now
    end=$at class=timeout first=''
  elif [ "$class" = failed ]; then
    case $reason in
      *refused*) class=refused ;;
      *'No route to host'* | *unreachable*) class=unreachable ;;
      '' | *'timed out'*) class=timeout ;;
      *reset*) class=reset ;;
      *'not known'* | *resolution*) class=dns-failed ;;
      *) class=other ;;
    esac
  fi
  [ -z "$said" ] || said=$(printf %s "$said" | base64 -w0)
  printf '%s\t%s\t%s\t%s\t%s\t%s\n' "${ids[n]}" "${starts[n]}" "$((end - starts[n]))" "$class" "$said" "$first"
  unset "ids[n]" "starts[n]"
}

# Sets `groups` to the targets in $1, by their namespace.
group() {
  local line netns
  groups=()
  while IFS= read -r line; do
    netns=${line#*$'\t'}
    netns=${netns%%$'\t'*}
    [ -z "$netns" ] || groups[$netns]+=$line$'\n'
  done <<<"$1"
}

# Reads the file of targets into `groups`, if it has changed.
follow_targets() {
  local text
  IFS= read -r -d '' text <targets
  [ "$text" = "$known" ] || group "$text"
  known=$text
}

# Sets `next` to the start of the next round. A node that is too slow skips rounds. Otherwise they would pile up.
plan_round() {
  now
  next=$((next + interval))
  [ "$next" -gt "$at" ] || next=$((at + 20))
}

# All attempts of one namespace, inside it: one round, or in a loop until it has no targets. $1: its path. stdin: the targets.
in_namespace() {
  local at next n until pause workers=0 known='' knocks=''
  local -a ids=() starts=() idle=() pids=() pipes=() killed=()
  local -A groups=()
  exec 8<> <(:)
  IFS= read -r -d '' n
  if [ -n "$knocker" ]; then
    # A read that times out may lose a part of a line. So the answers have a pipe of their own, and the pipe 8 only wakes.
    exec 7<> <(:)
    exec {knocks}> >(knock >&7 2>&8)
    pids[0]=$!
    read -r -t 30 -u 7 || return 1
  fi
  now
  next=$at
  begin_attempts "$n"
  if [ "$mode" = loop ]; then plan_round; else next=''; fi
  while [ -n "$next" ] || [ "${#ids[@]}" -gt 0 ]; do
    now
    [ -z "$knocks" ] || end_knocks
    until=$next
    for n in "${!starts[@]}"; do
      pause=$((starts[n] + timeout_ms))
      if [ "$pause" -le "$at" ]; then end_attempt "$n" late
      elif [ "$pause" -lt "${until:-$((pause + 1))}" ]; then until=$pause; fi
    done
    if [ "${#killed[@]}" -gt 100 ]; then rm -f "${killed[@]}" && killed=(); fi
    if [ -n "$next" ] && [ "$next" -le "$at" ]; then
      follow_targets
      if [ -e end ] || [ ! -d "$scratch" ] || [ -z "${groups[$1]:-}" ]; then next=''
      elif [ "$1" != - ] && [ ! "$1" -ef /proc/self/ns/net ]; then next=''
      else begin_attempts "${groups[$1]}"; plan_round; fi
    elif [ -n "$until" ]; then
      printf -v pause '%d.%03d' $(((until - at) / 1000)) $(((until - at) % 1000))
      if read -r -t "$pause" -u 8 n && [[ $n =~ ^[0-9]+$ ]] && [ -n "${ids[n]:-}" ]; then end_attempt "$n"; fi
    fi
  done
  kill -KILL "${pids[@]}"
  rm -f "$scratch/$tag."*
  return 0
}
export -f now now_ms knock ends_in_order attempt worker begin_attempts end_attempt end_knocks print_result
export -f group follow_targets plan_round in_namespace

# All attempts of one namespace, from outside. $1: its path, or `-`. $2: the targets.
enter() {
  local id
  if [ "$1" = - ]; then
    set +u
    in_namespace - <<<"$2"
  elif ! nsenter --net="$1" -- bash -c 'in_namespace "$1"' connect-probe "$1" <<<"$2"; then
    now
    while IFS=$'\t' read -r id _; do
      [ -z "$id" ] || printf '%s\t%s\t0\tno-netns\t\t\n' "$id" "$at"
    done <<<"$2"
  fi 2>/dev/null
}

# Enters each namespace of `groups` in which nothing runs.
enter_all() {
  local netns
  for netns in "${!groups[@]}"; do
    if [ -n "${entered[$netns]:-}" ] && kill -0 "${entered[$netns]}" 2>/dev/null; then continue; fi
    export tag=$((tag + 1))
    enter "$netns" "${groups[$netns]}" &
    entered[$netns]=$!
  done
}

# shellcheck disable=SC2174 # /run is there
if [ "$mode" = loop ]; then scratch=$4 && mkdir -p -m 700 "$scratch"; else scratch=$(mktemp -d /run/cni-migrate-probe.XXXXXX); fi || exit 4
trap 'rm -rf "$scratch"' EXIT
trap 'exit 0' TERM INT
# Nothing is ever written to this pipe: reading it with a timeout waits without starting a program.
exec 9<> <(:)
declare -A groups=() entered=()
tag=0 known=''

if [ "$mode" = once ]; then
  IFS= read -r -d '' known
  group "$known"
  note_probed "$known"
  enter_all
  wait
  exit 0
fi

cd "$3" || exit 5
now
next=$at count=0 noted='' notes=0
while [ ! -e end ]; do
  follow_targets
  # The recorder remembers each note for minutes, so new targets get a file of their own.
  [ "$known" = "$noted" ] || noted=$known notes=$((notes + 1))
  note_probed "$known" "$notes"
  if [ $((count % 100)) -eq 0 ] && [ -e results ] && [ "$(stat -c %s results)" -ge 67108864 ]; then exit 0; fi
  count=$((count + 1))
  enter_all >>results
  plan_round
  printf -v pause '%d.%03d' $(((next - at) / 1000)) $(((next - at) % 1000))
  read -r -t "$pause" -u 9
done
wait
