# shellcheck shell=sh
# Prints signs of trouble with the node's rules: who else writes them, who waited for the lock. Changes nothing.
# $1: since when, in seconds since 1970 by the node's clock. Runs after facts/prelude.sh, as facts do.

. ../../model/facts/find-k3s.sh

since=$1
lock_journal() {
  set -- -u containerd.service
  [ -z "$k3s_unit" ] || set -- "$@" -u "$k3s_unit"
  journalctl -q --no-pager -n 1 "$@" >/dev/null || return 1
  journalctl -q --no-pager -o cat --since "@$since" "$@" | grep -i 'xtables lock' | cut -c 1-300 |
    awk '{ if (++count <= 3) example[count] = $0 } END { print count + 0; for (i = 1; i <= 3 && i <= count; i++) print example[i] }'
}
! has journalctl || emit signals.lock-journal lock_journal
! has iptables || emit signals.iptables-host iptables --version
[ ! -x "$k3s_data/data/current/bin/aux/iptables" ] || emit signals.iptables-k3s "$k3s_data/data/current/bin/aux/iptables" --version
emit signals.conntrack cat /proc/sys/net/netfilter/nf_conntrack_count /proc/sys/net/netfilter/nf_conntrack_max
