# shellcheck shell=sh
# Facts "interfaces": the pods whose eth0 is no longer the veth that flannel made, as `UID`, and those that have lowered
# its MTU, as `UID mtu`. Runs after facts/prelude.sh. Changes nothing.

# has_lower_mtu POD_END NODE_END: takes two lines of `ip -o link`. flannel gives both ends one MTU. Off its bridge, they may differ.
has_lower_mtu() {
  case $2 in *' master cni0 '*) ;; *) return 1 ;; esac
  set -- "${1#*> mtu }" "${2#*> mtu }"
  [ "${1%% *}" -lt "${2%% *}" ] 2>/dev/null
}

changed_interfaces() (
. ./places.sh
. ./running-pods.sh
  # It enters every pod. Only pre-flight needs that, and a rollback must not wait for it.
  [ -e /sys/class/net/cni0 ] && [ -d "$results" ] && [ ! -e "$folder/settings" ] || exit 0
  pods=$(list_pods) links=$(ip -o link show) waits=0
  echo "$pods" | while read -r id netns _ _ _ uid; do
    # A pod with NET_ADMIN chooses what its eth0 is, its peer's index and its alias. So the node's end must lead to this pod.
    pod_end=$(nsenter --net="$netns" ip -o link show eth0 2>/dev/null) || pod_end=
    pattern=$(printf '%s\n' "$pod_end" | sed -nE '1s/^([0-9]+): eth0@if([0-9]+): .*/^\2: [^:@]*@if\1: /p')
    if [ -n "$pattern" ] && node_end=$(printf '%s\n' "$links" | grep -E "$pattern.* link-netns ${netns##*/}([ \\]|\$)"); then
      ! has_lower_mtu "$pod_end" "$node_end" || echo "$uid mtu"
      continue
    fi
    # A pod that ends meanwhile loses its eth0 first, and its file when the CNI plugins have returned. All together wait 5 s.
    while [ -e "$results/cbr0-$id-eth0" ] && [ $((waits += 1)) -le 50 ]; do sleep 0.1; done
    [ ! -e "$results/cbr0-$id-eth0" ] || echo "$uid"
  done | grep -xE '[-0-9a-f]+( mtu)?' || :
)
emit interfaces.changed changed_interfaces
