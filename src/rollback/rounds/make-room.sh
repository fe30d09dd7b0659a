# shellcheck shell=sh
# Makes room for a rollback on a node whose /run or disk is full. Changes the node. Prints `run` or `disk` for each that it did.
# systemd reloads only with 16 MiB free in /run, and the nodes' program takes about as much of the disk.

least_kib=32768
# kib COLUMN PATH
kib() { df -Pk "$2" | awk -v column="$1" 'NR == 2 { print $column }'; }

if [ "$(kib 4 /run)" -lt "$least_kib" ]; then
  mount -o "remount,size=$(($(kib 2 /run) + 2 * least_kib))k" /run && echo run
fi
# df leaves out what is reserved for root, so a write decides. With a full disk no pod starts, and nothing misses the plugin.
plugins=/opt/cni/bin
if [ -e "$plugins/cilium-cni" ] && [ "$(kib 4 "$plugins")" -lt "$least_kib" ]; then
  dd if=/dev/zero of="$plugins/.room" bs=1024 count="$least_kib" 2>/dev/null || { rm "$plugins/cilium-cni" && echo disk; }
  rm -f "$plugins/.room"
fi
exit 0
