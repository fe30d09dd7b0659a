# shellcheck shell=sh
# Facts "interfaces": the pods whose eth0 is no longer the veth that flannel made. Runs after facts/prelude.sh. Changes nothing.

changed_interfaces() (
. ./places.sh
. ./running-pods.sh
  # It enters every pod. Only pre-flight needs that, and a rollback must not wait for it.
  [ -e /sys/class/net/cni0 ] && [ -d "$results" ] && [ ! -e "$folder/settings" ] || exit 0
  pods=$(list_pods) links=$(ip -o link show) waits=0
  echo "$pods" | while read -r id netns _ _ _ uid; do
    # A pod with NET_ADMIN chooses what its eth0 is, its peer's index and its alias. So the node's end must lead to this pod.
    node_end=$(nsenter --net="$netns" ip -o link show eth0 2>/dev/null | sed -nE '1s/^([0-9]+): eth0@if([0-9]+): .*/^\2: [^:@]*@if\1: /p')
    [ -n "$node_end" ] && printf '%s\n' "$links" | grep -qE "$node_end.* link-netns ${netns##*/}([ \\]|\$)" && continue
    # A pod that ends meanwhile loses its eth0 first, and its file when the CNI plugins have returned. All together wait 5 s.
    while [ -e "$results/cbr0-$id-eth0" ] && [ $((waits += 1)) -le 50 ]; do sleep 0.1; done
    [ ! -e "$results/cbr0-$id-eth0" ] || echo "$uid"
  done | grep -xE '[-0-9a-f]+' || :
)
emit interfaces.changed changed_interfaces
