# shellcheck shell=sh
# An agent that starts changes rules and routes first, and its programs seconds later. These stand in meanwhile.
# Changes the node. Safe to repeat. See docs/facts/stages.md#while-an-agent-starts.
# meanwhile.sh masquerade add|delete PODS NOT_TO
# meanwhile.sh routes add|delete
# meanwhile.sh devices free

. ../../access/ssh/path.sh
. ../guard/cilium-network.sh
set -eu

case "$1 $2" in
  masquerade*)
    pods=$3 not_to=$4
    case $pods in *:*) xtables=ip6tables ;; *) xtables=iptables ;; esac
    rule() { $xtables -w 10 -t nat "$1" POSTROUTING -s "$pods" ! -d "$not_to" ! -o cilium_+ -m comment --comment cni-migrate -j MASQUERADE; }
    # 1: there is no such rule.
    rule -C 2>/dev/null && found=0 || found=$?
    case "$2 $found" in
      'add 1') rule -A ;;
      'delete 0') rule -D ;;
      *' 0' | *' 1') ;;
      *) rule -C ;;
    esac
    ;;
  'routes add')
    for family in -4 -6; do
      # The kernel's own routes have no gateway, so these are Cilium's.
      copies=$(ip $family route show proto kernel 2>/dev/null | awk '$2 == "via" && $5 !~ /^cilium_/ { print "route replace", $1, $2, $3, $4, $5, "table 198" }')
      [ $family = -4 ] || [ -n "$copies" ] || continue
      echo "$copies" | ip -batch -
      ip $family rule show | grep -q '^198:.*lookup 198' || ip $family rule add priority 198 lookup 198
    done
    ;;
  'routes delete')
    for family in -4 -6; do
      ! ip $family rule show 2>/dev/null | grep -q '^198:.*lookup 198' || ip $family rule delete priority 198 lookup 198
      # Fails if the table never had a route.
      ip $family route flush table 198 2>/dev/null || :
    done
    ;;
  'devices free')
    # With WireGuard every agent has these programs. Without them, the tunnel would be in clear text.
    [ ! -e /sys/class/net/cilium_wg0 ] || exit 0
    # Only an agent that serves Services has cil_to_netdev. So that goes last, and the programs of another agent stay.
    for pin in /sys/fs/bpf/cilium/devices/*/links/cil_to_netdev; do
      [ ! -e "$pin" ] || rm -f -- "${pin%/*}/cil_from_netdev" "$pin"
    done
    list_filters | while read -r link direction protocol priority handle; do
      tc filter show dev "$link" egress | grep -q ' cil_to_netdev' || continue
      tc filter delete dev "$link" "$direction" protocol "$protocol" pref "$priority" handle "$handle" bpf
    done
    ;;
esac
