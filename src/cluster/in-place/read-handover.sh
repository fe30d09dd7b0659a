# shellcheck shell=sh
# Facts "handover": how far this node is on its way from flannel to Cilium, if it is on it.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # uptime_cs sets cs

handover_state() (
. ./places.sh
  [ -e "$folder/settings" ] || exit 0
  echo "keeper $(systemctl is-active cni-migrate-handover.service)"
  echo "network $(line_of "$live/network")"
  echo "decision $(line_of "$folder/decision")"
  [ ! -e "$folder/committed" ] || echo committed
  [ ! -e /var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist ] || echo plugin
  [ ! -e "$live/error" ] || { uptime_cs; echo "error $((cs * 10)) $(line_of "$live/error")"; }
  [ ! -e "$folder/tried" ] || while read -r line; do echo "tried $line"; done < "$folder/tried"
  for port in /sys/class/net/cni0/brif/*; do [ ! -e "$port" ] || echo "bridged ${port##*/}"; done
  [ -e /sys/class/net/cilium_host ] && [ "$(line_of "$live/network")" = flannel ] || exit 0
  [ ! -x "$programs/current" ] || echo "look $(echo '{}' | "$programs/current" look)"
  [ -e /sys/class/net/cilium_vxlan ] || exit 0
  { read -r router _ cilium_mtu _; read -r _ least_mtu _ tunnel_port; } < "$folder/settings"
  # An earlier release wrote only the first line.
  cilium_mtu=${least_mtu:-$cilium_mtu}
  # A packet as large as a pod's, through Cilium's tunnel to another node's router (layout.ts has the route).
  # One to its address on flannel shows whether that node answers pings.
  read_encrypted() { encrypted=$(line_of /sys/class/net/cilium_wg0/statistics/tx_bytes); }
  read_encrypted
  before=${encrypted:-0}
  answers() { ping -c 1 -W 1 "$@" >/dev/null 2>&1; }
  while read -r peer flannel_peer; do
    [ -n "$peer" ] || continue
    if answers -I "$router" -s $((cilium_mtu - 28)) "$peer"; then
      read_encrypted
      if [ -z "$tunnel_port" ] || [ "${encrypted:-0}" -ge $((before + cilium_mtu)) ]; then echo "tunnel $peer passed"; else echo "tunnel $peer clear"; fi
    elif answers "$flannel_peer"; then echo "tunnel $peer stuck"
    else echo "tunnel $peer unknown"
    fi &
  done < "$folder/peers"
  wait
)
emit handover.state handover_state
