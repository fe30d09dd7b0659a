#!/bin/sh
# What the move does to K3s, as somebody writes it for one evening: all nodes at the same time, one connection each.
# $1: ssh's configuration   others: addresses
set -eu
config=$1
shift

on_all() {
  for node; do
    ssh -F "$config" "root@$node" "$command" &
    pids="${pids-} $!"
  done
  for pid in $pids; do wait "$pid"; done
  pids=
}

# k3s on a server, k3s-agent on an agent. The node's shell finds out.
# shellcheck disable=SC2016
unit='$(basename /etc/systemd/system/k3s*.service)'
command="systemctl stop $unit"
on_all "$@"
command='ip link delete flannel.1; ip link delete cni0'
on_all "$@"
command='iptables-save | grep -v KUBE-ROUTER | grep -v KUBE-NWPLCY | grep -v KUBE-POD-FW | iptables-restore'
on_all "$@"
command='[ -e /etc/systemd/system/k3s.service ] || exit 0
mkdir -p /etc/rancher/k3s/config.yaml.d
printf "flannel-backend: none\ndisable-network-policy: true\n" >/etc/rancher/k3s/config.yaml.d/cilium.yaml'
on_all "$@"
command="systemctl start $unit"
on_all "$@"
