# shellcheck shell=sh
# An agent that starts changes its rules first, and its programs seconds later. This rule stands in meanwhile.
# Changes the node. Safe to repeat.
# $1 add or delete   $2 the pods' range   $3 where it does not masquerade

set -eu
pods=$2 not_to=$3
case $pods in *:*) xtables=ip6tables ;; *) xtables=iptables ;; esac
rule() { $xtables -w 10 -t nat "$1" POSTROUTING -s "$pods" ! -d "$not_to" ! -o cilium_+ -m comment --comment cni-migrate -j MASQUERADE; }
# 1: there is no such rule.
rule -C 2>/dev/null && found=0 || found=$?
case "$1 $found" in
  'add 1') rule -A ;;
  'delete 0') rule -D ;;
  *' 0' | *' 1') ;;
  *) rule -C ;;
esac
