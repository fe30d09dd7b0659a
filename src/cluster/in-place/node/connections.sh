# shellcheck shell=sh
# Tells the network that takes over of the open TCP connections. Functions only.
# Without that, it picks a new backend for a Service, and takes an answer for a new connection that a policy forbids.
# The switch goes on if this fails: then only such connections are reset.
# shellcheck disable=SC2154 # state.sh, path.sh and main.sh set the variables

. ../../cilium/find-agent.sh
# Ends a program at deadline_ms, which a switch sets, but gives it a second. Outside a switch it has two minutes.
in_time() {
  read_uptime
  limit_s=$(((${deadline_ms:-$((now_ms + 120000))} - now_ms + 500) / 1000))
  timeout $((limit_s > 1 ? limit_s : 1)) "$@"
}
in_agent() { find_agent && in_time nsenter --target "$agent_pid" --mount --pid "$@"; }
# K3s' own, because hosts have none or one that reads no file.
tracker() { in_time "$bundled/conntrack" "$@" 2>/dev/null; }
# It stops at the first entry that exists already. One by one is slower, and goes on.
track() {
  [ ! -s "$live/$1" ] || tracker --load-file "$live/$1" >/dev/null ||
    grep ^-I "$live/$1" | in_time xargs -r -L 1 "$bundled/conntrack" >/dev/null 2>&1
  rm -f "$live/$1"
}

# An entry is replaced by deleting and inserting it. A packet in between would be answered with a reset: drop it instead.
shield() { in_each_family shield_family "$1"; }
shield_family() {
  $xtables -w 2 -t mangle "$1" PREROUTING -p tcp ! --syn -m conntrack --ctstate NEW,INVALID -m comment --comment cni-migrate -j DROP
}
begin_tracking() {
  if [ ! -e "$live/shielded" ] && grep -qs ^-D "$live/before-switch" "$live/last-moment" "$live/at-switch"; then
    : > "$live/shielded" && shield -I
  fi
  track before-switch
}
# track_last AT_MS: only a node without a tunnel has such entries. If they take longer, it switches late.
track_last() { [ ! -s "$live/last-moment" ] || { sleep_until $(($1 - 50)); track last-moment; }; }
end_tracking() {
  # Their connections stall meanwhile.
  [ ! -s "$live/at-switch" ] || (go_first; track at-switch)
  [ ! -e "$live/shielded" ] || { shield -D; rm "$live/shielded"; }
}
list_tracked() { in_each_family tracked_in_family; }
tracked_in_family() { tracker -L -f "ipv$family" -p tcp | sed 's/^/tracked /'; }

# The slow part of a switch to Cilium, done ahead of it.
read_services() {
  in_agent cilium-dbg bpf lb list --frontends | sed 's/^/slot /' > "$live/slots" &
  in_agent cilium-dbg bpf lb list | sed 's/^/service /' > "$live/services"
  wait
}

# plan_connections NETWORK [FOLDER]: writes the files for-cilium, before-switch, last-moment and at-switch.
plan_connections() {
  out=${2:-$live}
  rm -f "$out/for-cilium" "$out/before-switch" "$out/last-moment" "$out/at-switch"
  read_uptime
  awk -v to="$1" -v out="$out" -v range="$range" -v range6="$range6" -v cluster="$cluster_range" -v cluster6="$cluster_range6" \
    -v flannel_link="${flannel_link-}" -v now=$((now_ms / 1000)) "$(cat ../../host/address.awk)"'
'"$(cat ./connections.awk)"
}

list_for_cilium() { cat "$live/slots" "$live/services" 2>/dev/null; list_tracked; }

# A run that an earlier release planned has not tried it, and has a release of Cilium that fits.
table_fits() { [ ! -e "$folder/tried" ] || grep -qx 'table same' "$folder/tried"; }
list_carried() { ! table_fits || in_agent cilium-dbg bpf ct list global | sed -n 's/^TCP /cilium /p'; }

# Where cilium-dbg takes over a second, a switch back does not wait for it twice: this list serves the next 30 s.
read_carried_ahead() {
  rm -f "$live/carried-at"
  list_carried > "$live/carried"
  read_uptime
  [ $((now_ms - began_ms)) -gt 1000 ] || return 0
  echo "$now_ms" > "$live/carried-at"
  began_ms=$now_ms
}
list_for_flannel() {
  carried_ms=$(line_of "$live/carried-at")
  read_uptime
  if [ -n "$carried_ms" ] && [ $((now_ms - carried_ms)) -lt 30000 ]; then cat "$live/carried"; else list_carried; fi
  list_tracked
}

# rehearse_connections NETWORK: starts about as many programs as a switch does, and changes nothing.
rehearse_connections() {
  mkdir -p "$live/rehearsal"
  if [ "$1" = cilium ]; then list_for_cilium; else cat "$live/carried"; list_tracked; fi | plan_connections "$1" "$live/rehearsal"
  [ "$1" = flannel ] || in_agent bpftool version >/dev/null
  # Each deletion reads the whole table, and so does a list of what it would delete.
  sed -n 's/^-D/-L/p' "$live/rehearsal/before-switch" 2>/dev/null | in_time xargs -r -L 1 "$bundled/conntrack" >/dev/null 2>&1
  shield -C 2>/dev/null
}

connections_to_cilium() {
  rm -f "$live/carried-at"
  list_for_cilium | plan_connections cilium
  [ ! -s "$live/for-cilium" ] || ! table_fits || in_agent bpftool batch file - < "$live/for-cilium" >/dev/null
  begin_tracking
}

connections_to_flannel() {
  # conntrack has not seen the packets in between, and would call the next ones invalid.
  hold_sysctl conntrack net/netfilter/nf_conntrack_tcp_be_liberal 1
  list_for_flannel | plan_connections flannel
  begin_tracking
}
