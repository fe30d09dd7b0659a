# shellcheck shell=sh
# Facts "etcd": a server's member, its metrics and snapshots, or the size of SQLite. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data and k3s_role

etcd_metrics() {
  if has curl; then curl -s --max-time 5 http://127.0.0.1:2381/metrics
  else timeout 5 bash -c 'exec 3<>/dev/tcp/127.0.0.1/2381 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && cat <&3'; fi |
    grep -E '^(etcd_server_(has_leader|is_learner)|etcd_network_active_peers|etcd_mvcc_db_total_size_in_bytes|etcd_disk_wal_fsync_duration_seconds_bucket)[ {]'
}
etcd_snapshots() {
  folder=$(setting etcd-snapshot-dir)
  # K3s works in its folder "server".
  case $folder in /*) ;; *) folder=$k3s_data/server/${folder:-db/snapshots} ;; esac
  for path in "${folder%/}"/*; do
    [ ! -f "$path" ] || stat -c '%s %Y %n' -- "$path"
  done
}
sqlite_sizes() {
  for path in "$k3s_data"/server/db/state.db "$k3s_data"/server/db/state.db-wal; do
    [ ! -f "$path" ] || stat -L -c %s -- "$path"
  done
}
emit etcd.role printf %s "$k3s_role"
if [ "$k3s_role" = server ]; then
  emit etcd.wal test -d "$k3s_data/server/db/etcd/member/wal"
  emit etcd.name cat "$k3s_data/server/db/etcd/name"
  emit etcd.metrics etcd_metrics
  emit etcd.snapshots etcd_snapshots
  emit etcd.sqlite sqlite_sizes
fi
