# shellcheck shell=sh
# Facts "iptables", a part of "netfilter": all rule sets and ipsets of the node, whichever of them it uses. K3s, the programs
# that come with it and the node's own may not use the same one.
# Runs after facts/prelude.sh. Changes nothing.

. ./programs.sh
. ./whole-rules.sh
for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
  # The legacy program creates the tables that it reads. If the kernel lists none, there is nothing to read.
  case $name in *-legacy) { read -r _ <"/proc/net/${name%-*}_tables_names"; } 2>/dev/null || continue ;; esac
  if saver=$(xtables_saver "$name"); then emit "netfilter.$name" whole_rules "$saver" -c; fi
done
if ipset=$(ipset_program); then emit netfilter.ipsets "$ipset" save; fi
