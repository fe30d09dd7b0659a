# shellcheck shell=sh
# The sysctls of a node that Cilium's agent and its init containers set. Functions only.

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

# is_set_by_cilium NAME VALUE: another value is somebody else's, and stays.
is_set_by_cilium() {
  case "$1 $2" in
    *.rp_filter\ 0 | *.ip_early_demux\ 0 | *.timer_migration\ 0 | *.tcp_slow_start_after_idle\ 0 | *.disable_ipv6\ 0) ;;
    *.fib_multipath_use_neigh\ 1 | *.bpf_jit_enable\ 1 | *.forwarding\ 1 | *.fb_tunnels_only_for_init_net\ 2) ;;
    *.netdev_max_backlog\ 1000 | *.somaxconn\ 4096 | *.tcp_max_syn_backlog\ 4096) ;;
    *.default_qdisc\ fq | *.tcp_congestion_control\ bbr | *.tcp_congestion_control\ cubic) ;;
    *.ip_local_reserved_ports\ ?*) ;;
    *) false ;;
  esac
}

# Gives each the value that it has among the arguments, which are lines of list_sysctls. Changes the node.
# Prints `done: WHAT` and `failed: WHAT`, one a line.
restore_sysctls() {
  list_sysctls | while read -r sysctl present; do
    is_set_by_cilium "$sysctl" "$present" || continue
    for saved do
      former=${saved#"$sysctl "}
      if [ "$former" = "$saved" ] || [ "$former" = "$present" ]; then continue; fi
      if printf '%s\n' "$former" > "/proc/sys/$(echo "$sysctl" | tr ./ /.)"; then outcome='done'; else outcome='failed'; fi
      echo "$outcome: set $sysctl back to ${former:-nothing}"
    done
  done
}
