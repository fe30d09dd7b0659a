# shellcheck shell=sh
# Puts the keeper and the CNI plugin on the node, and takes them off. Functions only.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

units=/etc/systemd/system
put() { printf '%s\n' "$2" > "$1.new" && chmod "${3:-600}" "$1.new" && sync -d -- "$1.new" && mv "$1.new" "$1"; }

# stand_by NETWORK SETTINGS ROUTES_OF_FLANNEL ROUTES_OF_CILIUM PEERS [TRIED]. The program is in the folder already.
# With cilium, this is the rollback of a run that had finished.
stand_by() {
  put "$folder/routes-flannel" "$3" && put "$folder/routes-cilium" "$4" && put "$folder/peers" "$5" &&
    { [ -z "${6-}" ] || put "$folder/tried" "$6"; } &&
    put "$folder/decision" "$1" && { [ "$1" = flannel ] || put "$folder/committed" ''; } &&
    put "$folder/settings" "$2" && read_settings && fence || return
  put "$units/$unit" "[Unit]
Description=cni-migrate: keeps this node on the pod network that the cluster has chosen
RequiresMountsFor=$folder
Before=k3s.service k3s-agent.service
[Service]
ExecStartPre=/usr/bin/env /bin/sh $folder/program boot
ExecStart=/usr/bin/env /bin/sh $folder/program keep
CPUWeight=1000
Restart=always
RestartSec=1" 644 && ln -sf "$units/$unit" "$units/multi-user.target.wants/$unit" &&
    sync -d -- "$folder" "$units" "$units/multi-user.target.wants" && restart_keeper && route_by "$1" || return
  [ "$1" = cilium ] || put_k3s_first
}

restart_keeper() { systemctl restart "$unit" && put "$folder/running" "$(sha256sum < "$folder/program")"; }

# take_over PLUGIN_FOLDER: the program in the folder takes the place of an earlier release's.
# After the commit K3s names another folder than the one that has our plugin.
take_over() {
  for plugin in "$1"/cni-migrate /var/lib/rancher/k3s/data/cni/cni-migrate /var/lib/rancher/k3s/data/*/bin/cni-migrate; do
    [ ! -e "$plugin" ] || put "$plugin" "$(cat "$folder/program")" 700 || return
  done
  [ ! -e "$units/$unit" ] || restart_keeper
}

# stand_down NETWORK PLUGIN_FOLDER ROUTES: ROUTES take the place of ours.
stand_down() {
  systemctl stop "$unit" 2>/dev/null
  rm -f "$conflist" "$(held_sysctl bridge)" "$2/cni-migrate" "$units/multi-user.target.wants/$unit" "$units/$unit"
  # Of a `put` that was cut short.
  rm -f "$conflist.new" "$2/cni-migrate.new" "$units/$unit.new"
  if [ "$1" = flannel ]; then
    ip link delete cilium_host 2>/dev/null
    [ ! -e /sys/class/net/cni0 ] || as_new_interface cni0
    [ ! -e "$folder/settings" ] || echo "$3" | ip -batch - || return
  fi
  unpin_routes
  remove_fence
  restore_weights
  ping_rule delete 2>/dev/null
  [ ! -e "$folder/settings" ] || remove_rules
  rm -rf "$folder" "$live"
}

# install_plugin PLUGIN_FOLDER CONFIGURATION: containerd takes the first configuration by name, and notices a new one.
install_plugin() { put "$1/cni-migrate" "$(cat "$folder/program")" 700 && put "$conflist" "$2"; }

release_pods() {
  [ -e "$folder/settings" ] || return 0
  [ "$(line_of "$live/network")" = flannel ] || { echo 'Cilium still carries the pods of this node' >&2; return 1; }
  rm -f "$conflist"
  exec 8>"$live/starting" && flock 8
  each_pod release && finish_renamings
}

# The node's own connections to pods of other nodes have the address of flannel's interface. It stays for them, until the next boot.
keep_address() {
  ! tracker -L -p tcp --state ESTABLISHED -s "${range%/*}" | grep -q . || ip address replace "${range%/*}/$host_bits" dev lo
}
drop_address() { ip address delete "${range%/*}/$host_bits" dev lo 2>/dev/null || :; }

commit() {
  for file in /etc/cni/net.d/05-cilium.conflist /opt/cni/bin/cilium-cni /opt/cni/bin/loopback /opt/cni/bin/portmap; do
    [ -e "$file" ] || { echo "$file is missing: without flannel, no pod could start" >&2; return 1; }
  done
  [ "$(line_of "$live/network")" = cilium ] || { echo 'flannel carries the pods of this node' >&2; return 1; }
  put "$folder/committed" '' && sync -d -- "$folder" || return
  in_each_family keep_address || return
  # No pod can hold the commit back. The last gate names one that keeps a route of flannel.
  if read_mtus; then each_pod mend || :; fi
}

uncommit() {
  [ -e "$folder/committed" ] || return 0
  if [ "$flannel_link" = - ]; then sign=/run/flannel/subnet.env; else sign=/sys/class/net/$flannel_link; fi
  [ -e "$sign" ] || { echo "${sign##*/} does not exist yet" >&2; return 1; }
  make_bridge && locked sync_leases && each_pod join_bridge && each_pod as_in_trial || return
  in_each_family drop_address
  rm "$folder/committed" && sync -d -- "$folder"
}
