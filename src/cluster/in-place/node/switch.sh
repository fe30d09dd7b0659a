# shellcheck shell=sh
# Switches the node between flannel and Cilium, and says which of them must carry it. Functions only.
# docs/facts/handover.md#time gives the reasons for the limits.
# shellcheck disable=SC2154,SC2034 # state.sh and main.sh set variables, and connections.sh uses deadline_ms

locked() ( exec 9>"$live/lock" && flock 9 && "$@" )
save() { echo "$2" > "$1.$$" && mv "$1.$$" "$1"; }

# In two parts, because `sleep` starts late while the node is busy with what comes before a switch.
sleep_until() {
  while read_uptime; left_ms=$(($1 - now_ms)); [ $left_ms -gt 0 ]; do
    [ $left_ms -le 500 ] || left_ms=$((left_ms - 300))
    padded=$((1000 + left_ms % 1000))
    sleep "$((left_ms / 1000)).${padded#1}"
  done
}

# Each takes AT_MS, and prints its commands then: when its input has ended, and without starting a program.
await() { while read -r _; do :; done; sleep_until "$1"; }
filters_at() {
  await "$1"
  for path in /sys/class/net/lxc????????????; do [ ! -e "$path" ] || echo "filter $2 dev ${path##*/} $bypass ${3-}"; done
}
routes_at() { await "$1"; echo "$routes"; }
# So that the keeper finishes a switch that was cut short.
begin_at() { sleep_until "$1"; echo switching > "$live/network"; }

# to_cilium AT_MS: all programs start ahead of the moment, and each waits for the end of the one before.
# Errors mean that it was done before, or that the pod has ended.
# The interfaces stay on the bridge, which hands the node what Cilium passes up. So a switch changes no interface.
to_cilium() { begin_at "$1" | filters_at "$1" delete | tc -force -batch - | routes_at "$1" | ip -force -batch -; } 2>/dev/null
to_flannel() { begin_at "$1" | routes_at "$1" | ip -force -batch - | filters_at "$1" replace "$accept" | tc -force -batch -; } 2>/dev/null

# What this subshell starts does not wait for a CPU that pods keep busy. Where that is not allowed, it does.
go_first() { read -r own_pid _ < /proc/self/stat && chrt -f -p 1 "$own_pid"; } >/dev/null 2>&1

# switch_to NETWORK AT_MS DEADLINE_MS: prints how many ms after the moment it had switched. AT_MS 0: now.
# Connections that are not handed over by the deadline are given up.
switch_to() {
  read_uptime
  moment_ms=$(($2 > 0 ? $2 : now_ms)) deadline_ms=$3
  before=$(line_of "$live/network")
  routes=$(cat "$folder/routes-$1")
  [ -z "$before" ] || [ "$before" = "$1" ] || "connections_to_$1"
  late_ms=$(go_first; track_last "$moment_ms"; "to_$1" "$moment_ms"; read_uptime; echo $((now_ms - moment_ms)))
  read_uptime
  deadline_ms=$((now_ms + 5000))
  end_tracking
  save "$live/network" "$1"
  echo "$late_ms"
}

# measure NETWORK FOR_MS: tries what comes before a switch.
# Prints how many ms ahead of the moment the node must begin, its uptime, and how many ms this took.
measure() {
  read_uptime
  deadline_ms=$((now_ms + $2)) began_ms=$now_ms called_ms=$now_ms
  [ "$1" = cilium ] || read_carried_ahead
  rehearse_connections "$1"
  read_uptime
  # Twice as long, because this has changed nothing.
  ahead_ms=$((250 + 2 * (now_ms - began_ms)))
  echo $ahead_ms > "$live/ahead"
  echo "$ahead_ms $now_ms $((now_ms - called_ms))"
}
read_ahead() { ahead_ms=; [ ! -f "$live/ahead" ] || read -r ahead_ms < "$live/ahead"; : "${ahead_ms:=0}"; }

# hold NETWORK FROM_MS FOR_MS. When it runs out, the switch back may take what is left of the longest lease, 13 s.
hold() {
  save "$live/proposal" "$1 $(($2 + $3))
$2 $(($2 + ($3 > 13000 ? $3 : 13000)))"
}

# Sets proposed, from_ms, until_ms, latest_ms, and turn_ms, from which on the keeper prepares the switch back.
is_proposed() {
  [ -f "$live/proposal" ] || return
  # An earlier release wrote only the first line.
  { read -r proposed until_ms; read -r from_ms latest_ms; } < "$live/proposal"
  : "${until_ms:=0}" "${from_ms:=0}" "${latest_ms:=$((until_ms + 3000))}"
  read_ahead
  turn_ms=$((until_ms - 1500 - (ahead_ms < 5000 ? ahead_ms / 2 : 2500)))
  read_uptime
  [ "$now_ms" -lt "$until_ms" ]
}

converge() {
  read_ahead
  read_uptime
  wanted=$(line_of "$folder/decision") at_ms=0 by_ms=$((now_ms + 5000 + (ahead_ms < 3000 ? ahead_ms : 3000)))
  if [ -e "$folder/committed" ]; then wanted=cilium
  elif is_proposed; then
    # A proposal ends at the same moment on all nodes, but their keepers look at different moments.
    if [ "$now_ms" -ge "$turn_ms" ]; then at_ms=$until_ms by_ms=$latest_ms
    else wanted=$proposed; [ "$from_ms" -le "$now_ms" ] || at_ms=$from_ms by_ms=$((from_ms + 3000))
    fi
  # It has run out just now, unseen.
  elif [ "${latest_ms:-0}" -gt $((now_ms - 5000)) ] && [ "$latest_ms" -lt $by_ms ]; then by_ms=$latest_ms
  fi
  if [ "$wanted" = "$(line_of "$live/network")" ]; then route_by "$wanted"
  else echo "switched to $wanted in $(switch_to "$wanted" "$at_ms" "$by_ms") ms"
  fi
}

decide() {
  [ "$1" = "$(line_of "$folder/decision")" ] || { save "$folder/decision" "$1" && sync -d -- "$folder/decision" "$folder"; }
}

longest_ask_s=8
# ask_cluster SECONDS: reads the cluster's decision, as the kubelet. One object for all nodes: they can't be told different things.
ask_cluster() {
  keys=/var/lib/rancher/k3s/agent server=
  while read -r key value; do [ "$key" != server: ] || server=$value; done < "$keys/kubelet.kubeconfig"
  answer=$(curl -q -fsS --noproxy '*' --max-time "$1" --cacert "$keys/server-ca.crt" --cert "$keys/client-kubelet.crt" \
    --key "$keys/client-kubelet.key" "$server/api/v1/namespaces/kube-system/configmaps/cni-migrate-handover?pretty=false") || return
  case $answer in
    *'"network":"cilium"'*) decide cilium ;;
    *'"network":"flannel"'*) decide flannel ;;
    *) echo 'the ConfigMap names no network' >&2; return 1 ;;
  esac
}

# propose NETWORK AT_MS FOR_MS EARLY_MS LATE_MS: the order may come so long before its moment, and so long after it.
# One for flannel is never refused while flannel stands by. An order that was held up may come after that.
propose() {
  [ -e "$folder/settings" ] || { echo 'this node has no keeper' >&2; return 1; }
  [ "$1" = cilium ] || [ ! -e "$folder/committed" ] || { echo 'this node is committed to Cilium' >&2; return 1; }
  at_ms=$2
  read_uptime
  if [ "$1" = cilium ]; then
    [ $((now_ms - at_ms)) -lt "$5" ] || { echo 'the order to switch came too late' >&2; return 1; }
    [ $((at_ms - now_ms)) -le "$4" ] || { echo 'the order to switch is for a moment too far ahead' >&2; return 1; }
    by_ms=$((at_ms + $5))
  else
    [ "$at_ms" -gt 0 ] && [ $((at_ms - now_ms)) -le "$4" ] || at_ms=$now_ms
    by_ms=$(((at_ms > now_ms ? at_ms : now_ms) + $5))
    # Other nodes may have missed the switch to Cilium: this order must not prolong its lease.
    if is_proposed && [ "$proposed $(line_of "$folder/decision")" = 'cilium flannel' ]; then
      at_ms=$((at_ms < until_ms ? at_ms : until_ms)) by_ms=$((by_ms < latest_ms ? by_ms : latest_ms))
    fi
  fi
  hold "$1" "$at_ms" "$3"
  # Without the API, a node that was told to go back stays there.
  [ "$1" = cilium ] || decide flannel
  # The moment suits the slowest node. Connections that open after a node has begun are not handed over.
  read_ahead
  sleep_until $((at_ms - (ahead_ms > 1000 ? ahead_ms : 1000)))
  switch_to "$1" "$at_ms" "$by_ms"
}

# renew NETWORK FOR_MS
renew() {
  [ "$(line_of "$live/network")" = "$1" ] || { echo 'the node has switched back by itself' >&2; return 1; }
  read_uptime
  hold "$1" "$now_ms" "$2"
}
