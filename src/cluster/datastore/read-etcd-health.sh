# shellcheck shell=sh
# Facts "etcd-health", a part of "etcd": the metrics of a server's member. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # prelude.sh sets pace

etcd_metrics() {
  if has curl; then curl -s --max-time $((5 * pace)) http://127.0.0.1:2381/metrics
  else timeout $((5 * pace)) bash -c 'exec 3<>/dev/tcp/127.0.0.1/2381 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && cat <&3'; fi |
    grep -E '^(etcd_server_(has_leader|is_learner)|etcd_network_active_peers|etcd_mvcc_db_total_size_in_bytes|etcd_disk_wal_fsync_duration_seconds_bucket)[ {]'
}
emit etcd.metrics etcd_metrics
