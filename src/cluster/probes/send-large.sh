# shellcheck shell=bash
# Sends 6,000 bytes to each target, several packets of any usual MTU, and checks whether they were acknowledged. Changes
# nothing. An MTU that is too large lets handshakes and short answers through, but never this. The other end's kernel
# acknowledges the bytes: its program need not read them.
# stdin: targets, as for probe.sh. Prints `ID<tab>passed|stuck|unknown` for each.

set -u
. ./note-probed.sh
export LC_ALL=C
command -v nsenter >/dev/null || { echo 'nsenter is missing' >&2; exit 3; }
attempt() {
  local padding inode left
  exec 2>/dev/null
  exec 3<>"/dev/tcp/$2/$3" || { printf '%s\tunknown\n' "$1"; return; }
  printf -v padding '%05994d' 0
  # The line has no end, so a web server waits. After an answer it may reset the connection, and then nothing is known.
  printf 'GET /?%s' "$padding" >&3 || { printf '%s\tunknown\n' "$1"; return; }
  inode=$(readlink "/proc/$BASHPID/fd/3")
  inode=${inode#socket:[}
  inode=${inode%]}
  for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15; do
    # Bytes that are sent and not acknowledged: column 5, before the colon.
    left=$(cat /proc/self/net/tcp /proc/self/net/tcp6 | awk -v inode="$inode" '$10 == inode { split($5, queue, ":"); print queue[1] }')
    case $left in
      '') printf '%s\tunknown\n' "$1"; return ;;
      00000000) printf '%s\tpassed\n' "$1"; return ;;
    esac
    sleep 0.2
  done
  printf '%s\tstuck\n' "$1"
}
export -f attempt
notes=0
while IFS=$'\t' read -r id netns address port _; do
  [ -n "$id" ] || continue
  note_probed "$id"$'\t'"$netns"$'\t'"$address"$'\t'"$port" $((notes += 1))
  if [ "$netns" = - ]; then
    (timeout 10 bash -c 'attempt "$@"' large-packets "$id" "$address" "$port") </dev/null &
  else
    (nsenter --net="$netns" -- timeout 10 bash -c 'attempt "$@"' large-packets "$id" "$address" "$port") </dev/null &
  fi
done
wait
