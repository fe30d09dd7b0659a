# shellcheck shell=sh
# Opens a new connection to the cluster's DNS every second, for weeks, and counts those that fail. Runs in a pod whose policy
# allows every one of them.
# $0: connections   $1: folder of node_exporter's textfile collector

set -u
. ./metric.sh

count() {
  {
    metric cni_migrate_connections_total counter "New connections from a pod to the cluster's DNS." '' "$tried"
    metric cni_migrate_failed_connections_total counter 'New connections that were refused or timed out.' '' "$failed"
    measured "$(date +%s)"
  } | save || exit 1
}
while read -r key dns _; do [ "$key" != nameserver ] || break; done </etc/resolv.conf

tried=0 failed=0
count
# kube-router refuses every new pod until its next sync. That is no news each time this pod starts.
sleep 10
while :; do
  tried=$((tried + 1))
  nc -w 2 "$dns" 53 -e true 2>/dev/null || failed=$((failed + 1))
  [ $((tried % 30)) != 0 ] || count
  sleep 1
done
