#!/bin/sh
# The init containers of Cilium's agent but `config`, by their names.
# shellcheck disable=SC2154 # the kubelet sets the variables
set -eu
case $CONTAINER_NAME in
  mount-cgroup)
    mkdir -p /run/cilium/cgroupv2
    # A node whose own cgroups are of the first version only goes on without.
    mountpoint -q /run/cilium/cgroupv2 || mount -t cgroup2 none /run/cilium/cgroupv2 || :
    ;;
  apply-sysctl-overwrites)
    # As Cilium's sysctlfix. An uninstall does not take the file away.
    printf '%s.rp_filter = 0\n' '-net.ipv4.conf.lxc*' '-net.ipv4.conf.cilium_*' net.ipv4.conf.all > /etc/sysctl.d/99-zzz-override_cilium.conf
    systemctl restart systemd-sysctl || :
    ;;
  install-cni-binaries)
    # The volume is a link to the node's folder. K3s' own has a loopback, which stays. Cilium brings no portmap.
    folder=$(readlink "$STANDIN_VOLUMES/cni-path")
    put() { install -D "${0%/*}/$1.sh" "$folder/.$1.new" && mv "$folder/.$1.new" "$folder/$1"; }
    [ -e "$folder/loopback" ] || put loopback
    put cilium-cni
    ;;
  # A practice node has /sys/fs/bpf from its boot on, and no state is to be cleaned.
  mount-bpf-fs | clean-cilium-state) ;;
  *) echo "the image has no program for a container named $CONTAINER_NAME" >&2; exit 1 ;;
esac
