# shellcheck shell=sh
# Facts "iptables", a part of "netfilter": all rule sets and ipsets of the node, whichever of them it uses. K3s, the programs
# that come with it and the node's own may not use the same one.
# Every node has lines for each pod of the cluster: kube-proxy's rules that lead to it, and its address in kube-router's sets.
# Only a backup and a baseline need them, and set whole_rules_wanted. Their chains and sets are always named.
# Runs after facts/prelude.sh. Changes nothing.

. ./programs.sh
. ./whole-rules.sh
briefly() {
  [ -z "${whole_rules_wanted-}" ] || { "$@"; return; }
  all=$("$@") || return
  [ -z "$all" ] || printf '%s\n' "$all" | sed -E '
    /^\[[0-9:]+\] -A KUBE-SEP-[A-Z2-7]{16} /d
    /^\[[0-9:]+\] -A KUBE-SV[CL]-[A-Z2-7]{16} .*-j KUBE-SEP-[A-Z2-7]{16}$/d
    /^add (inet6:)?KUBE-(SRC|DST)-[A-Z2-7]{16} /d'
}
for name in ip-nft ip-legacy ip6-nft ip6-legacy; do
  # The legacy program creates the tables that it reads. If the kernel lists none, there is nothing to read.
  case $name in *-legacy) { read -r _ <"/proc/net/${name%-*}_tables_names"; } 2>/dev/null || continue ;; esac
  if saver=$(xtables_saver "$name"); then emit "netfilter.$name" briefly whole_rules "$saver" -c; fi
done
if ipset=$(ipset_program); then emit netfilter.ipsets briefly "$ipset" save; fi
