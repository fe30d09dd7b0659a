#!/bin/sh
# The changes of a move in place, in the same order, for a server and an agent. No checks, probes, guards or journal, and only
# the waits that the next command needs.
# $1: ssh's configuration   $2: folder with the files of bench/in-place/speed.ts   $3: server   $4: agent
# shellcheck disable=SC2016 # the node's shell expands
set -eu
config=$1 server=$3 agent=$4
cd "$2"

on() { node=$1 && shift && ssh -F "$config" "root@$node" "$@"; }
both() { "$@" "$server" & "$@" "$agent"; wait $!; }
run() { on "$2" "$1"; }
kubectl() { on "$server" "k3s kubectl -n kube-system $*"; }
again() { until "$@" >/dev/null 2>&1; do sleep 0.5; done; }
now() { echo "$(date +%T) $*"; }
program=/var/lib/rancher/k3s/data/cni-migrate/program
# $1: the generation of the DaemonSet to wait for
agents_ready() {
  again kubectl wait daemonset cilium --for "'jsonpath={.status.observedGeneration}=$1'" --timeout 10m
  kubectl rollout status daemonset cilium --timeout 10m >/dev/null
}
back_up() { on "$server" 'cd /var/lib/rancher/k3s/server && cat db/state.db db/state.db-wal token' >backup; }

now prepare
back_up
kubectl create -f - <decision.json
keeper() { on "$1" "mkdir -p ${program%/*} && gzip -d >$program && chmod +x $program" <program.gz && on "$1" "$program stand-by" <"stand-by-$1"; }
both keeper
kubectl label node a1 cni-migrate.io/cilium=admitted
kubectl create -f - <chart.json
agents_ready 1
kubectl label node s1 cni-migrate.io/cilium=admitted
again kubectl wait daemonset cilium --for "'jsonpath={.status.numberReady}=2'" --timeout 10m

now adopt
adopt() { on "$1" "$program plug-in" <plug-in && again on "$1" "echo {} | $program get-ready"; }
both adopt

now switch
request='{"network":"cilium","atMs":%d,"forMs":10000,"earlyMs":5000,"lateMs":3000}'
both run "printf '$request' \$((\$(cut -d' ' -f1 /proc/uptime | tr -d .)0 + 500)) | $program propose"
kubectl patch configmap cni-migrate-handover -p "'{\"data\":{\"network\":\"cilium\"}}'"

now commit
again both run "echo {} | $program commit"
back_up
on "$server" 'mkdir -p /etc/rancher/k3s/config.yaml.d
printf "flannel-backend: none\ndisable-network-policy: true\n" >/etc/rancher/k3s/config.yaml.d/cilium.yaml
systemctl restart k3s'
again kubectl get --raw /readyz
on "$agent" systemctl restart k3s-agent

now clean
both run 'ip link delete flannel.1; ip link delete cni0
iptables-save | grep -Ev "KUBE-ROUTER|KUBE-NWPLCY|KUBE-POD-FW|FLANNEL" | iptables-restore'
on "$server" 'k3s kubectl -n kube-system patch helmchart cilium --type merge -p "$(cat)"' <values.json
agents_ready 2
request='{"network":"cilium","pluginFolder":"/var/lib/rancher/k3s/data/cni"}'
both run "echo '$request' | $program stand-down && rm -r ${program%/*} /var/lib/cni-migrate/handover /run/cni-migrate-handover"
kubectl delete configmap,role,rolebinding cni-migrate-handover
kubectl label node --all cni-migrate.io/cilium-
now end
