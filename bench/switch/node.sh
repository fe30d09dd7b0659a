#!/bin/sh
# Makes new namespaces a node with flannel's interfaces, ten adopted pods and sshd. It has no K3s and no agent of Cilium.
# node.sh NAME ADDRESS RANGE LAN_ADDRESS KEYS_FOLDER. Prints a line when it listens.
set -eu
for folder in /run /var/lib /usr/local/sbin /etc/systemd/system; do mount -t tmpfs none $folder; done
install "${0%/*}/../../test/moves/in-place/support/systemctl.sh" /usr/local/sbin/systemctl
mount -t tmpfs none /root
mount -t sysfs none /sys
agent=/var/lib/rancher/k3s/agent
bundled=/var/lib/rancher/k3s/data/current/bin
mkdir -p $agent $bundled /run/sshd /etc/systemd/system/multi-user.target.wants
ln -s "$(command -v conntrack)" $bundled
cp "$5/tls.crt" $agent/server-ca.crt
cp "$5/tls.crt" $agent/client-kubelet.crt
cp "$5/tls.key" $agent/client-kubelet.key
echo "    server: https://$4:6443" > $agent/kubelet.kubeconfig

[ ! -d /proc/sys/net/ipv6 ] || echo 1 > /proc/sys/net/ipv6/conf/default/disable_ipv6
ip link add eth0 type veth peer name "$1" netns 1
nsenter --target 1 --net ip link set "$1" master lan up
pods=$(seq -f lxc%012g 10)
{
  echo "address add $2/16 dev eth0"
  echo "link add flannel.1 type vxlan id 1 dev eth0 dstport 8472 nolearning"
  echo "address add ${3%/*}/32 dev flannel.1"
  for link in $pods; do echo "link add $link type veth"; done
  for link in lo eth0 flannel.1 $pods; do echo "link set $link up"; done
} | ip -batch -
for link in $pods; do
  echo "qdisc add dev $link clsact"
  echo "filter add dev $link ingress protocol all pref 1 handle 0xc1 bpf direct-action bytecode \"1,6 0 0 0\""
done | tc -batch -

/usr/sbin/sshd -f /dev/null -h "$5/ssh" -o "AuthorizedKeysFile $5/ssh.pub" -o 'StrictModes no' -o 'UsePAM yes'
echo
exec sleep infinity
