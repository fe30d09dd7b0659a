# shellcheck shell=sh
# Facts "etcd": a server's member, its metrics and snapshots, or the size of SQLite. Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # find-k3s.sh sets k3s_data and k3s_role

# K3s creates only its default folder, and saves nothing in another one that is missing.
owners_snapshot_folder() {
  folder=$(setting etcd-snapshot-dir)
  # K3s works in its folder "server".
  case $folder in '' | /*) ;; *) folder=$k3s_data/server/$folder ;; esac
  [ ! -d "$folder" ] || printf %s "$folder"
}
etcd_snapshots() {
  folder=$(owners_snapshot_folder)
  folder=${folder:-$k3s_data/server/db/snapshots}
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
. ./read-etcd-health.sh
  emit etcd.folder owners_snapshot_folder
  emit etcd.snapshots etcd_snapshots
  emit etcd.sqlite sqlite_sizes
fi
