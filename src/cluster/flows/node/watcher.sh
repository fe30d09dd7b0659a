# shellcheck shell=bash
# Notes which flows Cilium answers on a node and which it drops, from its monitor. docs/flows.md has the limits.
# start SECONDS SUFFIX OWN_ADDRESS ADDRESS...
#          Starts the service with an empty table. The arguments: `settings` in service.sh. stdin: the lines of ../watch-list.ts.
# renew    Replaces another release's service, which leaves its table. Prints `renewed` if there was one. stdin: as for start.
# read     Prints the table, if there is one.
# remove   Ends the service, and removes everything.
# record   What the service runs.

service=drops
. ../../../access/ssh/path.sh
. ../../cilium/find-agent.sh
. ./service.sh
set -u
umask 077

# CPU time, in 1/1000 s: it earns some every second, may save up ten minutes' worth, and listens only while it has some.
earned_ms=18 most_ms=10800
credit_ms=$most_ms spent_ms=0 ended_ticks=0 monitor_ticks=0
most_events_kb=16384
monitor='' covered_s=0 last_s='' next_s=0 retry_s=0

start_monitor() {
  retry_s=$((now_s + 3))
  find_agent || return 0
  (
    ulimit -f $most_events_kb
    exec nsenter --target "$agent_pid" --mount cilium-dbg monitor --numeric --type drop --type trace
  ) >>"$live/events" 2>/dev/null 9>&- &
  monitor=$!
}

end_monitor() {
  kill -KILL "$monitor"
  wait "$monitor"
  monitor='' ended_ticks=$((ended_ticks + monitor_ticks)) monitor_ticks=0
} 2>/dev/null

# What Cilium's agent spends on sending the events can't be told from its other work. So the monitor counts twice.
pay() {
  local before_ms=$spent_ms
  read_used $$
  spent_ms=$(((used_ticks + ended_ticks + 2 * monitor_ticks) * 10))
  credit_ms=$((credit_ms + $1 * earned_ms - (spent_ms - before_ms)))
  [ "$credit_ms" -le $most_ms ] || credit_ms=$most_ms
}

read_events() {
  {
    list_probed
    list_routes
    ip -o address show
    ip -o link show
    cat "$live/events" 2>/dev/null
    # The monitor outlives a write that fails, but never prints again.
    if [ "$(stat -c %s "$live/events" 2>/dev/null || echo 0)" -gt $(((most_events_kb - 1024) * 1024)) ]; then
      kill -KILL "$monitor" 2>/dev/null
      printf '\nmissed\n'
    fi
    : >"$live/events"
    printf '\nlisted\n'
  } | add_to_table "$(cat ./monitor.awk)" "$folder/subnet.env" "$folder/worked"
  covered_s=0
}

listen() {
  local passed_s=$((now_s - ${last_s:-$now_s}))
  last_s=$now_s
  note_pods
  # The clock may be set.
  [ $passed_s -ge 0 ] || passed_s=0 next_s=0 retry_s=0
  if [ -n "$monitor" ]; then
    if read_used "$monitor" && [ -d "/proc/$agent_pid" ]; then
      monitor_ticks=$used_ticks covered_s=$((covered_s + passed_s))
    else end_monitor; fi
  fi
  pay $passed_s
  if [ -n "$monitor" ]; then
    [ "$credit_ms" -gt 0 ] || end_monitor
  elif [ "$credit_ms" -gt 1000 ] && [ "$now_s" -ge "$retry_s" ]; then start_monitor; fi
  [ "$now_s" -ge "$next_s" ] || return 0
  next_s=$((now_s + 10))
  # A table that is only rewritten must not eat all that it earns.
  if [ "$credit_ms" -le 0 ] && [ ! -s "$live/events" ]; then forget_old_probes; else read_events; fi
}

install_watcher() { cat >"$folder/worked" && install_service 'notes what Cilium drops, until the move ends' "$@"; }

start() {
  end && mkdir -p "$folder" && cp /run/flannel/subnet.env "$folder" && read_clock && install_watcher $((now_s + $1)) 0 "${@:2}"
}

renew() {
  read_settings || return 0
  [ "$(cat "$folder/program")" != "$BASH_EXECUTION_STRING" ] || ! systemctl is-active --quiet "$unit" >/dev/null || return 0
  systemctl stop "$unit" 2>/dev/null
  install_watcher "$until_s" "$keep_s" "$suffix" "$own" "$nodes" && echo renewed
}

case $1 in
  start) start "${@:2}" ;;
  renew) renew ;;
  read) print_table ;;
  remove) end ;;
  record) every_second listen ;;
  *) echo "unknown command: $1" >&2; exit 2 ;;
esac
