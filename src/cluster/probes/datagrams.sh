# shellcheck shell=bash
# Shows whether UDP datagrams arrive in pods, whatever these serve. For a moment, a table of our own in the pod's network namespace
# counts and drops the datagrams that begin with our marks. So no server gets one, and no other packet is touched.
#
# The arguments are a mode, a token, and the family: `ip` or `ip6`.
# expect   stdin: `NETNS MARK_IN_HEX...` a line. Prints `expects NETNS` for each that counts now, for at most a minute.
# send     stdin: `NETNS ADDRESS PORT MARK:BYTES...` a line; `-` is the node's own namespace. Prints `sent MARK`.
# count    stdin: as for `expect`. Prints `counted MARK_IN_HEX PACKETS`, and ends the counting.
# shellcheck disable=SC2317 # the mode names the function

set -u
export LC_ALL=C
. ./until-told.sh
. ./note-probed.sh
family=$3 table="cni_migrate_$2" folder="/run/cni-migrate-datagrams.$2"
mapfile -t lines

nft_in() { timeout 10 nsenter --net="$1" -- nft "${@:2}" 2>/dev/null; }

# In the hook `input`, fragments are one datagram again. Those of IPv6 only while conntrack is on, as it is for any rule that names it.
expect_in() {
  local mark rules=''
  for mark in "${@:2}"; do rules+="@th,64,128 0x$mark counter drop comment \"$mark\""$'\n'; done
  [ "$family" = ip ] || rules+=$'ct state new accept\n'
  printf 'table %s %s {\nchain input {\ntype filter hook input priority -450\nmeta l4proto != 17 accept\n%s}\n}\n' "$family" "$table" "$rules" |
    nft_in "$1" -f /dev/stdin && echo "expects $1"
}

forget() {
  local line
  for line in "${lines[@]}"; do nft_in "${line%% *}" delete table "$family" "$table"; done
}

# One socket for all sizes, so that a Service gives them to one pod. dd makes one datagram of what bash may write in parts.
send_to() {
  local one text
  exec 3<>"/dev/udp/$1/$2" || :
  for one in "${@:3}"; do
    printf -v text '%-*s' "${one#*:}" "${one%:*}"
    dd bs="${one#*:}" count=1 iflag=fullblock status=none <<<"$text" >&3
    echo "sent ${one%:*}"
  done
}
export -f send_to

send_in() {
  local enter=()
  note_probed "-"$'\t'"$1"$'\t'"$2"$'\t'"$3" "$BASHPID"
  [ "$1" = - ] || enter=(nsenter --net="$1" --)
  timeout 10 ${enter[@]+"${enter[@]}"} bash -c 'send_to "$@"' datagrams "${@:2}" 2>/dev/null
}

count_in() {
  nft_in "$1" list table "$family" "$table" | sed -n 's/.* counter packets \([0-9]*\) bytes [0-9]* drop comment "\([0-9a-f]*\)"$/counted \2 \1/p'
}

[ "$1" != expect ] || when_told "$folder" 60 forget || exit 4
pids=()
for line in "${lines[@]}"; do
  read -r -a words <<<"$line"
  "$1_in" "${words[@]}" &
  pids+=("$!")
done
wait "${pids[@]}"
[ "$1" != count ] || tell "$folder"
exit 0
