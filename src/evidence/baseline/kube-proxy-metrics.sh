# shellcheck shell=bash
# Prints what kube-proxy says about itself. Changes nothing.
# Prints `at MS`, the node's clock; `mode NAME`; then the metrics that are used.
# kube-proxy runs inside K3s and answers on the loopback by default. Exit code 7: nothing answers.

set -u -o pipefail
export LC_ALL=C
. ../../cluster/host/clock.sh
echo "at $(now_ms)"
page() {
  exec 3<>/dev/tcp/127.0.0.1/10249 || return 7
  printf 'GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n' "$1" >&3
  timeout 5 cat <&3
  exec 3>&-
}
metrics=$(page /metrics) || exit 7
# shellcheck disable=SC2018 # LC_ALL=C: only these letters exist
mode=$(page /proxyMode | tail -n 1 | tr -dc a-z | head -c 20)
echo "mode $mode"
grep -E '^kubeproxy_sync_proxy_rules_(duration_seconds_bucket|last_timestamp_seconds|endpoint_changes_pending)[{ ]' <<<"$metrics"
exit 0
