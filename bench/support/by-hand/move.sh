#!/bin/sh
# A move as somebody makes it for one evening: five-steps.sh, then Cilium, then new pods. Cilium's HelmChart comes on stdin.
# $1: ssh's configuration   others: addresses of the nodes, a server first
set -eu
config=$1 first=$2
chart=$(cat)
"$(dirname "$0")/five-steps.sh" "$@"

on_first() { ssh -F "$config" "root@$first" "$1"; }
until on_first 'k3s kubectl get --raw /readyz' >/dev/null 2>&1; do sleep 1; done
# Not apply: it copies the object into an annotation, and the chart is too large for that.
printf %s "$chart" | on_first 'k3s kubectl create -f -'
until on_first 'k3s kubectl -n kube-system get daemonset cilium' >/dev/null 2>&1; do sleep 1; done
on_first 'k3s kubectl -n kube-system rollout status daemonset cilium --timeout 10m'
pods='{{range .items}}{{if not .spec.hostNetwork}}-n {{.metadata.namespace}} {{.metadata.name}}{{"\n"}}{{end}}{{end}}'
on_first "k3s kubectl get pods -A --field-selector status.phase=Running -o go-template='$pods' | xargs -r -L 1 -P 0 k3s kubectl delete pod"
on_first 'k3s kubectl wait pods -A --field-selector status.phase!=Succeeded --for condition=Ready --timeout 10m'
