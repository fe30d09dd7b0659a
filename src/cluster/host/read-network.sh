# shellcheck shell=sh
# Facts "network": links, routes, routing rules and UDP ports. Runs after facts/prelude.sh. Changes nothing.

emit network.links ip -d -j addr show
emit network.routes ip -4 route show table all
emit network.routes6 ip -6 route show table all
emit network.rules ip -4 rule show
emit network.rules6 ip -6 rule show
! has ss || emit network.udp ss -lunH
