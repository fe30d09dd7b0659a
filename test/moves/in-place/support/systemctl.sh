#!/bin/sh
# Stands in for systemctl on a node without systemd. A unit is a process group that runs the commands of its file.
for unit do :; done
file=/etc/systemd/system/$unit
is_active() { [ -e "/run/$unit.pid" ] && kill -0 "-$(cat "/run/$unit.pid")" 2>/dev/null; }
stop() {
  ! is_active || kill -TERM "-$(cat "/run/$unit.pid")"
  while is_active; do sleep 0.01; done
  rm -f "/run/$unit.pid"
}
start() {
  env -i PATH=/usr/bin:/bin GORACE="${GORACE-}" sh -c "$(sed -n 's/^ExecStartPre=//p' "$file")" >> "/run/$unit.log" 2>&1 || return
  setsid -f env -i PATH=/usr/bin:/bin GORACE="${GORACE-}" sh -c "echo \$\$ > /run/$unit.pid; exec $(sed -n 's/^ExecStart=//p' "$file")" \
    >> "/run/$unit.log" 2>&1 </dev/null
  # Not until it is active: a unit may have ended by then.
  until [ -s "/run/$unit.pid" ]; do sleep 0.01; done
}

case $1 in
  stop) stop ;;
  restart) stop && start ;;
  show) echo NeedDaemonReload=no ;;
  is-active) if is_active; then echo active; else echo inactive && exit 3; fi ;;
  *) echo "this systemctl does not know: $*" >&2; exit 1 ;;
esac
