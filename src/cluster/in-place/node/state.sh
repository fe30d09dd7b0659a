# shellcheck shell=sh
# Where a node keeps the state of its handover. Definitions only.
#   $folder/settings   router address, the node's pod range, MTU of pods on flannel, the cluster's pod range
#                      Second line: flannel's interface or `-`, the least MTU of pods on Cilium; with WireGuard, see `fence` in routes.sh
#                      Third line, if dual-stack: router address and the two ranges, of IPv6
#   $folder/decision   what the cluster's ConfigMap said last: flannel or cilium
#   $folder/committed  exists once flannel may be gone: the node stays on Cilium
#   $folder/running    the SHA-256 of the program that the keeper and the CNI plugin run
#   $folder/tried      what ../try-release.sh found
#   $live/proposal     a network, and the uptime until which it overrules the decision. Second line: see `hold` in switch.sh
#   $live/ahead        how many ms before a switch the node must begin
#   $live/network      the network that carries the pods now
#   $live/error        the keeper's last error: the uptimes of its first and last round, `lasts` or `over`, and its text
#   $live/weights      each CPU weight that is raised: its file, what it was, and what it is
# shellcheck disable=SC2034 # the other files use them

folder=/var/lib/cni-migrate/handover
live=/run/cni-migrate-handover
unit=cni-migrate-handover.service
conflist=/var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist
# Prints a file's first line, or nothing.
line_of() { first=; [ ! -f "$1" ] || read -r first < "$1"; echo "$first"; }
read_settings() {
  {
    read -r router range mtu cluster_range && read -r flannel_link cilium_mtu uplink tunnel_port && read -r router6 range6 cluster_range6 || :
  } < "$folder/settings"
  # An earlier release wrote only the first line.
  : "${flannel_link:=flannel.1}" "${cilium_mtu:=$mtu}"
}
family=4 xtables=iptables host_bits=32 nodad='' router6='' range6='' cluster_range6='' tunnel_port=''
[ ! -e "$folder/settings" ] || read_settings
# in_each_family COMMAND: if dual-stack, runs it again with the variables of IPv6.
in_each_family() { "$@" && { [ -z "$router6" ] || in_ipv6 "$@"; }; }
in_ipv6() ( use_ipv6; "$@" )
use_ipv6() { family=6 xtables=ip6tables host_bits=128 nodad=nodad router=$router6 range=$range6 cluster_range=$cluster_range6; }
# address_in ADDRESSES: of a pod's, which have a comma between them, sets `address` to that of the family.
address_in() { if [ "$family" = 4 ]; then address=${1%,*}; else address=${1#"${1%,*}"} address=${address#,}; fi; }
# Sets now_ms. Uptime, because a wall clock can be set.
read_uptime() { read -r seconds _ < /proc/uptime; now_ms=$((${seconds%.*} * 1000 + (1${seconds#*.} - 100) * 10)); }
# hold_sysctl NAME KEY VALUE: until the next boot. systemd-sysctl runs again when Cilium is installed, and for every new interface.
held_sysctl() { echo "/run/sysctl.d/99-zzz-cni-migrate-$1.conf"; }
hold_sysctl() {
  (umask 022; mkdir -p /run/sysctl.d) && echo "-$2 = $3" > "$(held_sysctl "$1")" && echo "$3" > "/proc/sys/$2" || return
  # SELinux does not let systemd-sysctl read what has the label of /run. Where this fails, the keeper sets the value again.
  [ ! -e /sys/fs/selinux/enforce ] || chcon --reference=/etc/sysctl.d /run/sysctl.d "$(held_sysctl "$1")" || :
}
# Prints the interfaces that match a pattern below /sys/class/net.
interfaces() { for path in /sys/class/net/$1; do [ ! -e "$path" ] || echo "${path##*/}"; done; }
