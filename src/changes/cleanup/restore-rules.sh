# shellcheck shell=sh
# Changes the node's iptables rules: one atomic transaction per table.
# $1: the rule set, such as ip-nft. stdin: the lines for iptables-restore --noflush.

. ../../cluster/netfilter/restorer.sh
program=$(xtables_restorer "$1") || { echo "no program here writes the rule set $1" >&2; exit 1; }
exec "$program" -w 30 --noflush
