# shellcheck shell=sh
# Removes from the node what Cilium leaves in the kernel and on disk after it was uninstalled. Changes the node.
# Removed: its links with their routes, tc filters, cgroup programs, maps, state folders, routing rules, sysctl file,
# CNI files. CNI configurations that it renamed get their names back. iptables chains are removed elsewhere, exactly.
# $1: paths of Cilium's files, separated by spaces. Then paths to keep: they were there before Cilium.
# Any part may be absent. Safe to run twice. Fails if a link of Cilium's is still there at the end.

. ../guard/cilium-network.sh
. ../cilium/sysctl-file.sh
set -u
files=$1
shift
keep() { for kept in $KEEP; do [ "$kept" = "$1" ] && return 0; done; return 1; }
KEEP="$*"
for link in $(list_links); do
  if is_ciliums "$link"; then ip link delete "$link" 2>/dev/null; fi
done
list_filters | while read -r link direction protocol priority handle; do
  tc filter delete dev "$link" "$direction" protocol "$protocol" pref "$priority" handle "$handle" bpf
done
# A kernel may have no IPv6.
rules() { ip "$family" rule show 2>/dev/null; }
for family in -4 -6; do
  # The rule for local addresses must be first again before Cilium's copy of it goes: without it the node is unreachable.
  if rules | grep -q '^100:.*from all lookup local'; then
    rules | grep -q '^0:' || ip $family rule add from all lookup local priority 0
  fi
  rules | ciliums_rules | while read -r priority selector; do
    # shellcheck disable=SC2086 # $selector is several words
    ip $family rule delete priority "$priority" $selector
  done
  # The routes of tables 200 and 202 go with Cilium's links. An operator may have other routes in these tables.
  for table in 2004 2005; do ip $family route flush table "$table" 2>/dev/null; done
done
if command -v bpftool >/dev/null; then
  for program in /sys/fs/bpf/cilium/socketlb/links/cgroup/*; do [ -e "$program" ] && rm -f "$program"; done
fi
rm -rf /sys/fs/bpf/cilium /sys/fs/bpf/tc/globals/cilium_*
rmdir /sys/fs/bpf/tc/globals /sys/fs/bpf/tc 2>/dev/null
umount /run/cilium/cgroupv2 2>/dev/null
rm -rf /run/cilium /var/lib/cilium "$held_sysctl_file"
for file in $files; do
  keep "$file" || rm -f "$file"
done
for renamed in /etc/cni/net.d/*.cilium_bak /var/lib/rancher/k3s/agent/etc/cni/net.d/*.cilium_bak; do
  [ -e "$renamed" ] || continue
  keep "$renamed" && continue
  original=${renamed%.cilium_bak}
  if [ -e "$original" ]; then rm -f "$renamed"; else mv "$renamed" "$original"; fi
done
# Only folders that did not exist before Cilium, and only if they are empty.
for directory in /opt/cni/bin /opt/cni /etc/cni/net.d /etc/cni; do
  keep "$directory" || rmdir "$directory" 2>/dev/null
done
# An agent that was still ending may have recreated its links.
left=$(ip -o link show | grep -Ec ' (cilium_[a-z]+|lxc[0-9a-f]{12})[@:]')
[ "$left" = 0 ] || { echo "$left links of Cilium are still there" >&2; exit 1; }
