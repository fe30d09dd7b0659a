# shellcheck shell=sh
# Facts "handover": how far this node is on its way from flannel to Cilium, if it is on it.
# Runs after facts/prelude.sh. Changes nothing.

handover_state() (
. ./node/state.sh
  [ -e "$folder/settings" ] || exit 0
  echo "keeper $(systemctl is-active "$unit")"
  echo "network $(line_of "$live/network")"
  echo "decision $(line_of "$folder/decision")"
  [ ! -e "$folder/committed" ] || echo committed
  [ ! -e "$conflist" ] || echo plugin
  [ ! -e "$folder/tried" ] || while read -r line; do echo "tried $line"; done < "$folder/tried"
  for link in $(interfaces 'cni0/brif/*'); do echo "bridged $link"; done
  [ -e /sys/class/net/cilium_vxlan ] && [ "$(line_of "$live/network")" = flannel ] || exit 0
  tc filter show dev cilium_host egress | sed -n 's/.* pref \([0-9]*\) bpf .* handle .*/priority \1/p'
  # A packet as large as a pod's, through Cilium's tunnel to another node's router (layout.ts has the route).
  # One to its flannel.1 shows whether that node answers pings.
  read -r router _ mtu _ < "$folder/settings"
  answers() { ping -c 1 -W 1 "$@" >/dev/null 2>&1; }
  while read -r peer flannel_peer; do
    [ -n "$peer" ] || continue
    if answers -I "$router" -s $((mtu - 28)) "$peer"; then echo "tunnel $peer passed"
    elif answers "$flannel_peer"; then echo "tunnel $peer stuck"
    else echo "tunnel $peer unknown"
    fi &
  done < "$folder/peers"
  wait
)
emit handover.state handover_state
