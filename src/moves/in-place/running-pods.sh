# shellcheck shell=sh
# The node's pods, for facts: those that every command reads must not need the nodes' program. Functions only.

results=/var/lib/cni/results
# Prints `ID NETNS ADDRESSES NAMESPACE NAME UID` of each pod, from what containerd remembers of its network.
list_pods() {
  find "$results" -name 'cbr0-*-eth0' -exec awk "$(cat ../../cluster/host/list-pods.awk)" {} + | while read -r id netns rest; do
    [ ! -e "$netns" ] || echo "$id $netns $rest"
  done
}
