# shellcheck shell=sh
# Facts "handover": how far this node is on its way from flannel to Cilium, if it is on it.
# Runs after facts/prelude.sh. Changes nothing.
# shellcheck disable=SC2154 # uptime_cs sets cs

handover_state() (
. ./places.sh
  [ -e "$folder/settings" ] || exit 0
  echo "keeper $(systemctl is-active cni-migrate-handover.service)"
  echo "network $(line_of "$live/network")"
  # A full disk may have no room for the word.
  if [ -f "$folder/decision" ] && [ ! -s "$folder/decision" ]; then echo decision flannel; else echo "decision $(line_of "$folder/decision")"; fi
  [ ! -e "$folder/committed" ] || echo committed
  [ ! -e "$folder/uncommitted" ] || echo uncommitted
  [ ! -e /var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist ] || echo plugin
  [ ! -e "$live/error" ] || { uptime_cs; echo "error $((cs * 10)) $(line_of "$live/error")"; }
  [ ! -e "$folder/tried" ] || while read -r line; do echo "tried $line"; done < "$folder/tried"
  [ ! -e "$folder/strict" ] || echo strict
  [ ! -e "$live/closed" ] || for note in "$live"/unprotected-*; do [ ! -e "$note" ] || echo "closed ${note##*,}"; done
  [ ! -e "$live/opened" ] || while read -r pod; do echo "opened $pod"; done < "$live/opened"
  for port in /sys/class/net/cni0/brif/*; do [ ! -e "$port" ] || echo "bridged ${port##*/}"; done
  for link in /sys/class/net/lxc????????????; do [ ! -e "$link" ] || [ -e "$link/brport" ] || echo "unbridged ${link##*/}"; done
  [ -e /sys/class/net/cilium_host ] && [ "$(line_of "$live/network")" = flannel ] || exit 0
  [ ! -x "$programs/current" ] || echo "look $(echo '{}' | "$programs/current" look)"
)
emit handover.state handover_state
