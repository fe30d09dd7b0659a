#!/bin/sh
# Gives a node's namespaces the files of a K3s node. The machine's own files become read-only.
# boot.sh SUPPORT_FOLDER KEYS_FOLDER PLUGIN_FOLDER API_SERVER
set -eu
for folder in /run /var/lib /usr/local/sbin; do mount -t tmpfs none $folder; done
for folder in /etc /opt; do
  mkdir -p /run/overlay$folder/upper /run/overlay$folder/work
  mount -t overlay none -o lowerdir=$folder,upperdir=/run/overlay$folder/upper,workdir=/run/overlay$folder/work $folder
done
[ ! -d /usr/lib/sysctl.d ] || mount -t tmpfs none /usr/lib/sysctl.d
mount -t sysfs none /sys
mount -t bpf none /sys/fs/bpf
mount -o remount,bind,ro /

agent=/var/lib/rancher/k3s/agent
rm -rf /etc/cni /opt/cni /etc/sysctl.d /etc/sysctl.conf
mkdir -p $agent/etc/cni/net.d "$3" /var/lib/cni/results /etc/systemd/system/multi-user.target.wants /etc/sysctl.d
ln -s /usr/lib/cni/bandwidth /usr/lib/cni/bridge /usr/lib/cni/host-local /usr/lib/cni/portmap "$3"
install "$1/flannel.sh" "$3/flannel"
install "$1/systemctl.sh" /usr/local/sbin/systemctl
cp "$2/server.crt" $agent/server-ca.crt
cp "$2/kubelet.crt" $agent/client-kubelet.crt
cp "$2/kubelet.key" $agent/client-kubelet.key
printf 'clusters:\n- cluster:\n    server: %s\n' "$4" > $agent/kubelet.kubeconfig

echo 1 > /proc/sys/net/ipv4/ip_forward
# Strict, as on RHEL.
echo 0 > /proc/sys/net/ipv4/conf/all/rp_filter
echo 1 > /proc/sys/net/ipv4/conf/default/rp_filter
# The tests tell kube-router from Cilium by its refusals, so each must arrive.
# By default, a node sends a pod none for a second after an ICMP redirect.
echo 0 > /proc/sys/net/ipv4/icmp_ratelimit
