# shellcheck shell=sh
# Facts "interfaces": the pods whose eth0 is no longer the veth that flannel made. Runs after facts/prelude.sh. Changes nothing.

changed_interfaces() (
. ./node/state.sh
. ./node/each-pod.sh
  # It enters every pod. Only pre-flight needs that, and a rollback must not wait for it.
  [ -e /sys/class/net/cni0 ] && [ -d "$results" ] && [ ! -e "$folder/settings" ] || exit 0
  # A pod that ends meanwhile loses its eth0 first.
  # shellcheck disable=SC2317 # each_pod calls it
  look() { find_veth "$2" 2>/dev/null || [ ! -e "$results/cbr0-$1-eth0" ] || echo "$6"; }
  each_pod look 2>&1 | grep -xE '[-0-9a-f]+' || :
)
emit interfaces.changed changed_interfaces
