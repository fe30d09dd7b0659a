# shellcheck shell=sh
# Facts "etcd-health", a part of "etcd": the metrics of a server's member, and etcd's list of members.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace, and find-k3s.sh sets k3s_role

etcd_metrics() {
  if has curl; then curl_in 5 http://127.0.0.1:2381/metrics
  else timeout $((5 * pace)) bash -c 'exec 3<>/dev/tcp/127.0.0.1/2381 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && cat <&3'; fi |
    grep -E '^(etcd_server_(has_leader|is_learner)|etcd_network_active_peers|etcd_mvcc_db_total_size_in_bytes|etcd_disk_wal_fsync_duration_seconds_bucket)[ {]'
}
# K3s gives this list to every client on the loopback interface, without a token: pkg/etcd/etcd.go.
etcd_members() {
  port=$(setting https-listen-port)
  case $port in '' | *[!0-9]*) port=6443 ;; esac
  if has curl; then curl_in 5 -k "https://127.0.0.1:$port/db/info"
  else printf 'GET /db/info HTTP/1.0\r\n\r\n' | timeout $((5 * pace)) openssl s_client -quiet -connect "127.0.0.1:$port"; fi |
    head -c 65536 | grep '^{'
}
if [ "$k3s_role" = server ]; then
  metrics=$(etcd_metrics 2>/dev/null)
  emit etcd.metrics printf %s "$metrics"
  # Without a leader, K3s would wait for 2 s, and then answer with an error.
  case $metrics in *'etcd_server_has_leader 1'*) emit etcd.members etcd_members ;; esac
fi
