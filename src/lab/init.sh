#!/bin/sh
# First program of a practice node, before systemd. It makes the container enough of a machine for K3s
# (containerd, kubelet, BPF). Each line was found by trying: without it something fails later.
set -eu
mount --make-rprivate /
# A writable sysfs of this network namespace. It takes over the cgroups of the one that nspawn made.
mkdir -p /run/migrate-lab-sys
mount -t sysfs sysfs /run/migrate-lab-sys
mount --rbind /sys/fs/cgroup /run/migrate-lab-sys/fs/cgroup
mount --move /run/migrate-lab-sys /sys
rmdir /run/migrate-lab-sys
while read -r _ path type options _; do
  [ "$type" = cgroup ] || continue
  case "$path,$options" in /sys/fs/cgroup/*,ro*) mount -o remount,bind,rw "$path" ;; esac
done < /proc/self/mounts
mount -t bpf bpf /sys/fs/bpf
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net
# K3s, the kubelet and Cilium write these, but they are the host's. They write to plain files instead.
mkdir -p /run/migrate-lab-sysctl
for key in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops \
  kernel/keys/root_maxkeys kernel/keys/root_maxbytes kernel/timer_migration kernel/unprivileged_bpf_disabled; do
  [ -e "/proc/sys/$key" ] || continue
  file=/run/migrate-lab-sysctl/$(echo "$key" | tr / .)
  cat "/proc/sys/$key" > "$file"
  mount --bind "$file" "/proc/sys/$key"
done
# The kubelet needs mounts that propagate to its pods.
mount --make-rshared /
exec /lib/systemd/systemd
