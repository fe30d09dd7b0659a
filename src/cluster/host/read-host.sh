# shellcheck shell=sh
# Facts "host": the machine itself.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data, path.sh sets bundled

installed() { for program in "$@"; do if has "$program"; then echo "$program yes"; else echo "$program no"; fi; done; }
# Those that advice may name, where only K3s has them.
only_of_k3s() {
  for program in conntrack ethtool ip6tables-legacy ip6tables-nft ipset iptables-legacy iptables-legacy-save iptables-nft \
    iptables-nft-save nft tc; do
    command -v "$program"
  done | while read -r path; do case $path in "$bundled"/*) echo "${path##*/} $path" ;; esac; done
}
# Programs that the migration uses on a node, or that change what it does there. Those of K3s count too.
programs() {
  installed awk base64 bash bpftool conntrack curl gzip ip ip6tables ipset iptables iptables-legacy-save iptables-nft-save \
    journalctl nft nsenter openssl sh sha256sum ss systemctl systemd-run tar tc timeout
}
# Only where images and backups go. The root file system may be read-only, and full by design.
disks() {
  for path in "$k3s_data/agent/containerd" "$k3s_data"; do [ ! -d "$path" ] || set -- "$@" "$path"; done
  [ $# = 0 ] || df -Pk "$@" || :
}
# K3s copies the owner's files of the kubelet beside its own. They count in the order of their names.
eviction() {
  find "$k3s_data/agent/etc/kubelet.conf.d" -name '*.conf' 2>/dev/null | sort | while IFS= read -r path; do
    awk '/^[^ \t#]/ { on = /^eviction(Hard|Soft):/ } on && !/^[ \t]*#/' "$path"
  done
}
# systemd-resolved names its own address in the second file, and its servers in the first.
name_servers() { cat /run/systemd/resolve/resolv.conf /etc/resolv.conf 2>/dev/null | awk '$1 == "nameserver" { print $2 }'; }
# The gaps between these times are what it costs to start a program.
starts() { for _ in 1 2 3 4; do date +%s%N; done; }
emit host.starts starts
emit host.hostname uname -n
emit host.kernel uname -r
emit host.os cat /etc/os-release
emit host.boot cat /proc/sys/kernel/random/boot_id
emit host.disks disks
emit host.run df -Pk /run
emit host.eviction eviction
emit host.addresses ip -j addr show
emit host.default ip route show default
emit host.dns name_servers
emit host.commands programs
emit host.bundled only_of_k3s
emit host.services unit_states ufw firewalld nftables docker systemd-networkd NetworkManager
