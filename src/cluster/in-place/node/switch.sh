# shellcheck shell=sh
# Switches the node between flannel and Cilium, and says which of them must carry it. Functions only.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

locked() ( exec 9>"$live/lock" && flock 9 && "$@" )
# Uptime, because a wall clock can be set.
read_uptime() { read -r seconds _ < /proc/uptime; now_ms=$((${seconds%.*} * 1000 + (1${seconds#*.} - 100) * 10)); }
save() { echo "$2" > "$1.$$" && mv "$1.$$" "$1"; }

# to_cilium INTERFACE...: errors mean that it was done before, or that the pod has ended.
# The interfaces stay on the bridge, which hands the node what Cilium passes up. So a switch changes no interface.
to_cilium() {
  for link do echo "filter delete dev $link $bypass"; done | tc -force -batch -
  route_by cilium
} 2>/dev/null

to_flannel() {
  route_by flannel
  for link do echo "filter replace dev $link $bypass $accept"; done | tc -force -batch -
} 2>/dev/null

# switch_to NETWORK AT_MS: prints how many ms it took.
switch_to() {
  before=$(line_of "$live/network")
  is_change=$([ -z "$before" ] || [ "$before" = "$1" ] || echo yes)
  [ -z "$is_change" ] || "connections_to_$1"
  read_uptime
  left_ms=$(($2 - now_ms))
  [ $left_ms -le 0 ] || sleep "$(printf %d.%03d $((left_ms / 1000)) $((left_ms % 1000)))"
  read_uptime
  began_ms=$now_ms
  # First, so that the keeper finishes a switch that was cut short.
  save "$live/network" switching
  # shellcheck disable=SC2046 # one word an interface
  "to_$1" $(interfaces 'lxc????????????')
  read_uptime
  end_tracking
  save "$live/network" "$1"
  echo $((now_ms - began_ms))
}

is_proposed() {
  [ -f "$live/proposal" ] && read -r proposed until_ms < "$live/proposal" && read_uptime && [ "$now_ms" -lt "$until_ms" ]
}

converge() {
  wanted=$(line_of "$folder/decision") at_ms=0
  if [ -e "$folder/committed" ]; then wanted=cilium
  elif is_proposed; then
    # A proposal ends at the same moment on all nodes, but their keepers look at different moments.
    if [ $((until_ms - now_ms)) -gt 1500 ]; then wanted=$proposed; else at_ms=$until_ms; fi
  fi
  if [ "$wanted" = "$(line_of "$live/network")" ]; then route_by "$wanted" 2>/dev/null; else echo "switched to $wanted in $(switch_to "$wanted" "$at_ms") ms"; fi
}

decide() {
  [ "$1" = "$(line_of "$folder/decision")" ] || { save "$folder/decision" "$1" && sync -d -- "$folder/decision" "$folder"; }
}

# Reads the cluster's decision, as the kubelet. One object for all nodes: they can't be told different things.
ask_cluster() {
  keys=/var/lib/rancher/k3s/agent
  server=$(sed -n 's/^ *server: //p' "$keys/kubelet.kubeconfig")
  answer=$(curl -q -fsS --noproxy '*' --max-time 2 --cacert "$keys/server-ca.crt" --cert "$keys/client-kubelet.crt" \
    --key "$keys/client-kubelet.key" "$server/api/v1/namespaces/kube-system/configmaps/cni-migrate-handover?pretty=false") || return
  case $answer in
    *'"network":"cilium"'*) decide cilium ;;
    *'"network":"flannel"'*) decide flannel ;;
    *) echo 'the ConfigMap names no network' >&2; return 1 ;;
  esac
}

# propose NETWORK AT_MS FOR_MS
propose() {
  read_uptime
  [ "$1" = flannel ] || [ $((now_ms - $2)) -lt 2000 ] || { echo 'the order to switch came too late' >&2; return 1; }
  [ $(($2 - now_ms)) -lt 15000 ] || { echo 'the order to switch is for a moment too far ahead' >&2; return 1; }
  save "$live/proposal" "$1 $(($2 + $3))"
  # Without the API, a node that was told to go back stays there.
  [ "$1" = cilium ] || decide flannel
  switch_to "$1" "$2"
}

# renew NETWORK FOR_MS
renew() {
  [ "$(line_of "$live/network")" = "$1" ] || { echo 'the node has switched back by itself' >&2; return 1; }
  read_uptime
  save "$live/proposal" "$1 $((now_ms + $2))"
}

# An earlier release may have adopted the pods. A rollback waits for this, as for a pod that starts.
mend_adopted() {
  until read_mtus 2>/dev/null; do sleep 5; done
  exec 8>"$live/starting" && flock -s 8 && [ -e "$conflist" ] && each_pod mend
}

# What the systemd unit runs.
keep() {
  [ ! -e "$conflist" ] || mend_adopted &
  while :; do
    [ -e "$folder/committed" ] || ask_cluster 2>/dev/null
    locked converge
    # A firewall's reload removes the rules.
    if [ "$(line_of "$live/network")" = flannel ]; then keep_links_up; else add_rules; fi
    sleep 1
  done
}
