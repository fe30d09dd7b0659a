# shellcheck shell=sh
# Lists the parts of a node's network that a guard saves and restores. Functions only; changes nothing.
# save.sh and restore.sh both list with these, so that a comparison shows only what changed between them. Routes are the
# host's own: those of pods and tunnels come and go with their links.

. ./cilium-network.sh
list_up() { ip -o link show up | sed 's/^[0-9]*: \([^:@]*\).*/\1/'; }
is_there() { ip link show dev "$1" >/dev/null 2>&1; }
# Without addresses that may belong to another server by now, such as kube-vip's: one with a prefix of /32 or /128 beside a
# wider one on its link. The node's own address is the wide one, or the only one, or has a lifetime from DHCP.
list_addresses() {
  ip -o address show scope global | awk '$2 !~ /^(cilium_|lxc|veth|cni|flannel)/ {
    line = $2
    for (i = 4; i <= NF && $i != "scope"; i++) line = line " " $i
    lines[++count] = line
    place[count] = $2 " " $3
    narrow[count] = $4 ~ ($3 == "inet" ? "/32$" : "/128$") && !/ dynamic /
    if (!narrow[count]) wide[place[count]] = 1
  }
  END { for (i = 1; i <= count; i++) if (!narrow[i] || !(place[i] in wide)) print lines[i] }'
}
list_routes() {
  ip -o "$1" route show table all | sed 's/\\/ /g; s/ expires [0-9]*sec//; s/ \(linkdown\|dead\)//g; s/[[:space:]]*$//' |
    grep -Ev '^(local|broadcast|anycast|multicast) | table local| dev (cilium_|lxc|veth|cni|flannel)| table (200|202|2004|2005)( |$)'
}
list_rules() { ip "$1" rule show | sed 's/[[:space:]]*$//'; }
list_xdp() { ip -o link show | sed -n 's/^[0-9]*: \([^:@]*\).* \(prog\/\)\{0,1\}xdp.*/\1/p'; }
list_pins() {
  for pin in /sys/fs/bpf/cilium/devices/*/links /sys/fs/bpf/cilium/socketlb/links/cgroup/*; do
    [ ! -e "$pin" ] || echo "$pin"
  done
}
# section FILE TABLE: one table of what iptables-save printed, without counters.
section() { awk -v table="*$2" '$1 == table { inside = 1 } inside { if (/^:/) sub(/ \[[0-9]+:[0-9]+\]$/, ""); print } /^COMMIT/ { inside = 0 }' "$1"; }
