# shellcheck shell=sh
# Finds the node's pods, their interfaces and their endpoints. Functions only.

results=/var/lib/cni/results

# agent METHOD PATH [BODY]: prints the answer, and then its status on a line of its own. 000: the agent is down.
agent() {
  curl -q -s --noproxy '*' --max-time 90 --unix-socket /run/cilium/cilium.sock -w '\n%{http_code}' \
    -H 'Content-Type: application/json' -X "$1" ${3:+--data "$3"} "http://localhost/v1$2"
}
endpoint_of() { echo "/endpoint/cni-attachment-id:$1:eth0"; }
# As Cilium's plugin names it. Cilium's iptables rules go by this name.
lxc_of() { printf 'lxc%.12s' "$(printf %s "$1:eth0" | sha256sum)"; }

# Prints `ID NETNS ADDRESSES NAMESPACE NAME UID` of each pod, from what containerd remembers of its network.
list_pods() {
  find "$results" -name 'cbr0-*-eth0' -exec awk "$(cat ../../cni/list-pods.awk)" {} + | while read -r id netns rest; do
    [ ! -e "$netns" ] || echo "$id $netns $rest"
  done
}

# find_veth NETNS: sets `link` and `index` of the node's end of a pod's veth, and the pod's `mac`. Changes nothing.
# shellcheck disable=SC2034 # its callers use them
find_veth() {
  # A pod with NET_ADMIN chooses what its eth0 is, its peer's index and its alias. So the node's end must lead to this pod.
  inside=$(nsenter --net="$1" ip -o link show eth0 |
    sed -nE '1s/^([0-9]+): eth0@if([0-9]+): [^\\]*\\ +link\/ether ([0-9a-f:]{17}) .*/\1 \2 \3/p')
  index=${inside#* } mac=${inside##* }
  index=${index% *} inside=${inside%% *}
  links=$(ip -o link show)
  link=$(printf '%s\n' "$links" | sed -nE "s/^$index: ([^:@]*)@if$inside: .* link-netns ${1##*/}([ \\].*)?\$/\1/p")
  [ -n "$link" ] || { echo "its eth0 is not the veth that flannel made" >&2; return 1; }
}

# Waits up to a second until those who watch interfaces have read their news. If flannel's socket overflows, K3s crashes
# (flannel#2549). It holds the changes of about ten interfaces.
let_watchers_read() {
  for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
    awk '$2 == 0 && $4 == "00000001" && $5 > 0 { exit 1 }' /proc/net/netlink && return
    sleep 0.05
  done
}

# each_pod FUNCTION: four pods at a time, as many as the agent builds. Fails if the function prints something.
each_pod() {
  pods=$(list_pods)
  said=$(
    for part in 0 1 2 3; do
      # shellcheck disable=SC2086 # $pod is several words
      echo "$pods" | awk -v part=$part 'NF && NR % 4 == part' | while read -r pod; do "$1" $pod </dev/null; done &
    done
    wait
  )
  [ -z "$said" ] || { echo "$said" >&2; return 1; }
}
