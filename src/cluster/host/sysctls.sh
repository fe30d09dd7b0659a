# shellcheck shell=sh
# The sysctls of a node that Cilium's agent and its init containers set. node-program/internal/host/sysctls.go restores them.

# Prints `NAME VALUE`, with names as the program sysctl has them. Changes nothing.
# Of disable_ipv6, Cilium writes `all`, and the kernel passes that on. Writing `all` back would take the addresses off
# interfaces that had IPv6. So each interface gets its own value back.
list_sysctls() (
  cd /proc/sys || exit
  grep -sH '' net/ipv4/conf/all/rp_filter net/ipv4/fib_multipath_use_neigh net/ipv4/ip_early_demux kernel/timer_migration \
    net/core/bpf_jit_enable net/core/fb_tunnels_only_for_init_net net/ipv4/ip_local_reserved_ports \
    net/core/netdev_max_backlog net/core/somaxconn net/ipv4/tcp_max_syn_backlog net/core/default_qdisc \
    net/ipv4/tcp_congestion_control net/ipv4/tcp_slow_start_after_idle \
    net/ipv6/conf/all/forwarding net/ipv6/conf/*/disable_ipv6 |
    sed -E '/^net\/ipv6\/conf\/(all|(cilium_|lxc|veth|cni|flannel)[^\/]*)\/disable_ipv6:/d; y/.\//\/./; s/:/ /'
)
