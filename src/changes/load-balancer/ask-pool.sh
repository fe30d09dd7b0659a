# shellcheck shell=sh
# Pings the addresses in the arguments, and prints each that a machine has. One that drops pings still answers ARP.
# Prints "done" at the end, and nothing on a node without ping.
command -v ping >/dev/null 2>&1 || exit 0
for address do
  { ping -c 1 -W 2 "$address" >/dev/null 2>&1 && echo "$address"; } &
done
wait
in_state() {
  ip -4 neigh show | awk -v wanted=" $2 " -v states="$1" 'index(wanted, " " $1 " ") && $NF ~ states { print $1 }'
}
# The kernel needs 8 s to confirm or give up an entry that it still had.
for _ in 1 2 3 4 5 6 7 8 9 10; do
  [ -n "$(in_state 'DELAY|PROBE|INCOMPLETE' "$*")" ] || break
  sleep 1
done
in_state REACHABLE "$*"
echo "done"
