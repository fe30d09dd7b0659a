# shellcheck shell=sh
# Changes the node's ipsets. stdin: the lines for ipset restore.

. ../../cluster/netfilter/programs.sh
program=$(ipset_program) || { echo 'neither the node nor its K3s has ipset' >&2; exit 1; }
exec "$program" restore
