# shellcheck shell=bash
# Records who talks to whom on a node, from its conntrack table. Sends no packet. docs/flows.md has the limits.
# start SECONDS KEEP_SECONDS SUFFIX OWN_ADDRESS ADDRESS...
#          Starts the service, which goes on with the table that the node has. The arguments: `settings` in service.sh.
#          A recording that is kept is ended only by another that is kept. Prints `no-flannel` if flannel is not alone here.
# read     Prints the table, if there is one.
# finish   The same, after a last reading. Then removes everything, unless the recording is kept.
# glance SUFFIX OWN_ADDRESS ADDRESS...
#          Prints a table of what conntrack has now, or nothing if flannel is not alone here. Changes nothing.
# remove   Ends the service, and removes everything.
# record   What the service runs.

service=flows
. ../../../access/ssh/path.sh
. ./service.sh
set -u
umask 077

# Beside Cilium, conntrack sees only a part of the packets.
is_flannel_alone() { [ -f /run/flannel/subnet.env ] && [ ! -e /sys/class/net/cilium_host ]; }

# with_conntrack COMMAND FILE...: make_table or add_to_table.
with_conntrack() { "$1" "$(cat ./conntrack.awk)" /run/flannel/subnet.env "${@:2}"; }
list_connections() { list_routes; conntrack -L -f ipv4 && { ! is_dual_stack || conntrack -L -f ipv6; } && echo listed; } 2>/dev/null

read_conntrack() {
  is_flannel_alone || return 0
  { list_probed; list_connections; } | with_conntrack add_to_table
}

glance() {
  is_flannel_alone || return 0
  suffix=$1 own=$2 nodes=${*:3}
  read_clock
  echo "clock $now_s $now_s 0"
  { print_pods; list_connections; } | with_conntrack make_table - || { echo 'conntrack lists no connections' >&2; return 1; }
}

next_s=0 before_ticks=0
read_when_rested() {
  is_flannel_alone || { forget_old_probes; return; }
  note_pods
  [ "$now_s" -ge "$next_s" ] || return 0
  read_conntrack
  read_used $$
  # It rests 80 times as long as it has worked.
  local rest_s=$(((used_ticks - before_ticks) * 80 / 100))
  before_ticks=$used_ticks next_s=$((now_s + (rest_s < 5 ? 5 : rest_s > 600 ? 600 : rest_s + 1)))
}

start() {
  is_flannel_alone || { echo no-flannel; return; }
  conntrack -C >/dev/null || return
  systemctl stop "$unit" 2>/dev/null
  read_clock
  if [ "$2" != 0 ] || ! read_settings || [ "$keep_s" = 0 ] || [ "$until_s" -le $((now_s + $1)) ]; then
    until_s=$((now_s + $1)) keep_s=$2
  fi
  install_service 'records which pods talk to whom, and ends by itself' "$until_s" "$keep_s" "${@:3}"
}

finish() {
  read_settings || return 0
  systemctl stop "$unit" 2>/dev/null
  mkdir -p "$live" && read_clock && note_pods && read_conntrack
  print_table
  if [ "$keep_s" = 0 ]; then remove; else systemctl restart "$unit"; fi
}

case $1 in
  start) start "${@:2}" ;;
  read) print_table ;;
  finish) finish ;;
  glance) glance "${@:2}" ;;
  remove) end ;;
  record) every_second read_when_rested ;;
  *) echo "unknown command: $1" >&2; exit 2 ;;
esac
