# shellcheck shell=sh
# Facts "network": links, routes, routing rules and ports that listen. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154,SC2086 # the prelude sets `bundled`, and network.ts `link_kinds`, which is several words

links_by_kind() { printf 'link show type %s\n' $link_kinds | ip -j -batch -; }
# The host's ip may crash when it prints the details of a VXLAN.
ip_of_k3s() { if [ -x "$bundled/ip" ]; then "$bundled/ip" "$@"; else ip "$@"; fi; }

emit network.links ip -j addr show
emit network.kinds links_by_kind
emit network.vlans ip -d -o link show type vlan
emit network.vxlans ip_of_k3s -d -o link show type vxlan
emit network.routes ip -4 route show table all
emit network.routes6 ip -6 route show table all
emit network.rules ip -4 rule show
emit network.rules6 ip -6 rule show
! has tc || emit network.queues tc qdisc show
! has ss || emit network.udp ss -lunH
! has ss || emit network.tcp ss -ltnH
