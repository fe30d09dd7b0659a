# shellcheck shell=sh
# Saves the node's network in the current folder, the guard's own. Changes nothing else.
# $1: `agent` if the guard must keep Cilium's agent from starting, else `-`. Then the tables to restore, such as
# `ip-nft filter`.

. ./list-network.sh
. ../netfilter/programs.sh
set -eu
if [ "$1" = agent ]; then
  : > holds-agent
  printf '%s\n' "$(cat ./hold-agent.sh)" > at-boot
  # By these, restore.sh tells what the agent has added.
  list_links > links
  for family in -4 -6; do list_rules "$family" > "rules$family" || :; done
  list_filters > filters
  list_xdp > xdp
  list_pins > pins
fi
shift
for table do printf '%s\n' "$table"; done > tables
list_up > up
list_addresses > addresses
for family in -4 -6; do list_routes "$family" > "routes$family" || :; done
for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
  case " $* " in *" $name "*) ;; *) [ -e holds-agent ] || continue ;; esac
  program=$(xtables_saver "$name" 2>/dev/null) || continue
  "$program" > "saved-$name" || rm -f "saved-$name"
done
while read -r name table; do grep -qxF "*$table" "saved-$name"; done < tables
[ ! -s tables ] || "$(ipset_program)" save > ipsets
