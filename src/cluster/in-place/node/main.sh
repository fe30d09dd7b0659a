# shellcheck shell=sh
# All that a node does in a handover. Changes the node. migrate sends it with a command, as in the list at the end.
# A copy on the node is the keeper, which systemd runs, and the CNI plugin, which containerd runs.
# Every command is safe to repeat.

# containerd puts K3s' programs first, and their tc may be BusyBox's.
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH
. ../../../access/ssh/path.sh
. ./state.sh
. ./routes.sh
. ./each-pod.sh
. ./pod-link.sh
. ./pods.sh
. ./connections.sh
. ./switch.sh
. ./keeper.sh
. ./plugin.sh
. ./weights.sh
. ./install.sh
set -u
umask 077
[ -d "$live" ] || mkdir -p "$live"
[ -z "${CNI_COMMAND-}" ] || { plugin; exit; }

command=$1
shift
case $command in
  stand-by) stand_by "$@" ;;
  stand-down) stand_down "$@" ;;
  take-over) take_over "$@" ;;
  boot) fence; make_router && add_rules && { [ -e "$folder/committed" ] || make_bridge; } && { locked converge || :; } ;;
  keep) keep ;;
  # No lease waits for this, unlike the keeper's own request. migrate waits 30 s.
  ask) ask_cluster 25 && line_of "$folder/decision" ;;
  plug-in) install_plugin "$@" ;;
  adopt) read_mtus && renumber_ahead && each_pod adopt_running && restore_weights ;;
  release) release_pods ;;
  get-ready) loosen_bridge && add_rules && read_mtus && each_pod adopt_running && make_router_global && read_services ;;
  clock) read_uptime; echo "$now_ms" ;;
  measure) measure "$@" ;;
  propose) locked propose "$@" ;;
  renew) locked renew "$@" ;;
  commit) commit ;;
  uncommit) uncommit ;;
  *) echo "unknown command: $command" >&2; exit 2 ;;
esac
