# shellcheck shell=bash
# Records who talks to whom on a node, from its conntrack table. Sends no packet. docs/flows.md has the limits.
# start SECONDS KEEP_SECONDS SUFFIX OWN_ADDRESS ADDRESS...
#          Starts the service, which goes on with the table that the node has. The arguments: `settings` in record.sh.
#          A recording that is kept is ended only by another that is kept. Prints `no-flannel` if flannel is not alone here.
# read     Prints the table, if there is one.
# finish   The same, after a last reading. Then removes everything, unless the recording is kept.
# record   What the service runs.

. ../../../access/ssh/path.sh
. ./record.sh
set -u
umask 077

# The node's copy of the program is this text, so `start` must be called with `bash -c`.
start() {
  is_flannel_alone || { echo no-flannel; return; }
  conntrack -C >/dev/null || return
  systemctl stop "$unit" 2>/dev/null
  read_clock
  if [ "$2" != 0 ] || ! read_settings || [ "$keep_s" = 0 ] || [ "$until_s" -le $((now_s + $1)) ]; then
    until_s=$((now_s + $1)) keep_s=$2
  fi
  mkdir -p "$folder" "$live" && echo "$until_s $keep_s ${*:3}" >"$folder/settings" &&
    printf '%s\n' "$BASH_EXECUTION_STRING" >"$folder/program" || return
  echo "[Unit]
Description=cni-migrate: records which pods talk to whom, and ends by itself
RequiresMountsFor=$folder
[Service]
ExecStart=$BASH $folder/program record
KillMode=mixed
Nice=10" >"$units/$unit" && chmod 644 "$units/$unit" && ln -sf "$units/$unit" "$wanted/$unit" &&
    sync -d -- "$folder/settings" "$folder/program" "$units/$unit" && systemctl restart "$unit"
}

print_table() {
  read_settings || return 0
  read_clock
  echo "clock $now_s $until_s $keep_s"
  cat "$live/table" 2>/dev/null || cat "$folder/table" 2>/dev/null || :
}

finish() {
  read_settings || return 0
  systemctl stop "$unit" 2>/dev/null
  mkdir -p "$live" && read_once
  print_table
  if [ "$keep_s" = 0 ]; then remove; else systemctl restart "$unit"; fi
}

case $1 in
  start) start "${@:2}" ;;
  read) print_table ;;
  finish) finish ;;
  record) record ;;
  *) echo "unknown command: $1" >&2; exit 2 ;;
esac
