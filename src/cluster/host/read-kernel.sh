# shellcheck shell=sh
# Facts "kernel": options, modules, file systems, settings and drivers that Cilium depends on.
# Runs after facts/prelude.sh. Changes nothing.

. ./sysctls.sh
# Options that are built in, or always part of another.
kernel_built_in='BPF BPF_SYSCALL NET_CLS_ACT CGROUPS CGROUP_BPF FIB_RULES NETFILTER_XT_TARGET_MARK'
# Options, and the module that each brings if it is built as one. Only these can be missing from the disk.
kernel_modules='NET_CLS_BPF=cls_bpf NET_SCH_INGRESS=sch_ingress VXLAN=vxlan IP_SET=ip_set IP_SET_HASH_IP=ip_set_hash_ip
  NETFILTER_XT_SET=xt_set NETFILTER_XT_MATCH_COMMENT=xt_comment NETFILTER_XT_MATCH_MARK=xt_mark
  NETFILTER_XT_MATCH_SOCKET=xt_socket NETFILTER_XT_TARGET_CT=xt_CT NETFILTER_XT_TARGET_TPROXY=xt_TPROXY'
# Only some releases of Cilium use these, or Cilium without kube-proxy, or its bandwidth manager.
kernel_optional='XFRM_USER INET_DIAG INET_UDP_DIAG INET_DIAG_DESTROY NET_SCHED NET_SCH_FQ TCP_CONG_BBR'
# Envoy crashes with these.
kernel_small='ARM64_VA_BITS_36 ARM64_VA_BITS_39 ARM64_VA_BITS_42'
kernel_config() {
  release=$(uname -r)
  # shellcheck disable=SC2086 # they are several words
  options=$(echo $kernel_built_in $kernel_optional $kernel_small $kernel_modules | sed 's/=[^ ]*//g; s/ /|/g')
  for file in /proc/config.gz "/boot/config-$release" "/usr/lib/modules/$release/config" "/lib/modules/$release/config"; do
    [ -r "$file" ] || continue
    echo "$file"
    case $file in *.gz) gzip -dc "$file" ;; *) cat "$file" ;; esac | grep -xE "CONFIG_($options)=[ym]"
    return 0
  done
  return 1
}
kernel_missing_modules() {
  for pair in $kernel_modules; do
    case $kernel_options in
      *"CONFIG_${pair%=*}=m"*) [ -d "/sys/module/${pair#*=}" ] || modprobe -n -q "${pair#*=}" 2>/dev/null || echo "${pair#*=}" ;;
    esac
  done
}
kernel_xfrm() {
  case $kernel_options in
    *CONFIG_XFRM_USER=y*) ;;
    *CONFIG_XFRM_USER=m*) [ -d /sys/module/xfrm_user ] || modprobe -n -q xfrm_user 2>/dev/null ;;
    *) return 1 ;;
  esac
}
kernel_sysctls() {
  list_sysctls
  cd /proc/sys && grep -sH '' net/ipv4/conf/default/rp_filter net/ipv4/conf/all/src_valid_mark net/ipv4/ip_forward \
    net/ipv4/ip_local_port_range | sed 'y/\//./; s/:/ /'
}
# Files that turn rp_filter on for Cilium's devices, and are read after Cilium's. The order is that of their names, whatever folder they are in.
kernel_late() {
  grep -lE '^[[:space:]]*-?net[./]ipv4[./]conf[./](all|[*]|lxc.*|cilium.*)[./]rp_filter[[:space:]]*=[[:space:]]*[12]' \
    /etc/sysctl.d/*.conf /run/sysctl.d/*.conf /usr/lib/sysctl.d/*.conf 2>/dev/null |
    awk -F / '$NF > "99-zzz-override_cilium.conf"'
}
kernel_drivers() {
  for device in /sys/class/net/*/device/driver; do
    [ ! -L "$device" ] || { name=${device%/device/driver}; echo "${name##*/} $(basename "$(readlink "$device")")"; }
  done
}
# The addresses of the pods that have flannel's route to their subnet, and routes of their own: on another interface, in another
# table, or more than flannel's three. A move leaves flannel's routes in such a pod: isPlain in node-program/internal/pods/routes.go.
kernel_routing_pods() {
  command -v nsenter >/dev/null || return 1
  for netns in /var/run/netns/cni-*; do
    nsenter --net="$netns" ip -4 route show table all 2>/dev/null | awk '
      $1 == "local" || $1 == "broadcast" { next }
      ++routes > 3 || !/ dev eth0( |$)/ || / table / { own = 1 }
      index($1, "/") && / dev eth0 proto kernel / { for (i = 2; i < NF; i++) if ($i == "src") address = $(i + 1) }
      END { if (own && address != "") print address }'
  done
}
kernel_options=$(kernel_config)
emit kernel.arch uname -m
emit kernel.config printf '%s\n' "$kernel_options"
emit kernel.modules kernel_missing_modules
[ -z "$kernel_options" ] || emit kernel.xfrm kernel_xfrm
emit kernel.mounts awk '$3 == "bpf" || $3 == "cgroup2" { print $3, $2 }' /proc/self/mounts
emit kernel.sysctls kernel_sysctls
emit kernel.late kernel_late
emit kernel.writable test -w /etc/sysctl.d
emit kernel.btf test -e /sys/kernel/btf/vmlinux
emit kernel.drivers kernel_drivers
emit kernel.routing-pods kernel_routing_pods
