# shellcheck shell=sh
# Makes a pod's veth and routes as Cilium or flannel would have made them (docs/facts/handover.md#a-moved-pod). Functions only.
# flannel's veth is too small for Cilium, which drops what does not fit without telling the sender.
# shellcheck disable=SC2154 # main.sh sets the variables

# Sets link_mtu and route_mtu as Cilium's own plugin does: it asks the agent.
read_mtus() {
  [ -z "${route_mtu-}" ] || return 0
  settings=$(agent GET /config)
  link_mtu=$(echo "$settings" | sed -n 's/.*"deviceMTU": *\([0-9][0-9]*\).*/\1/p')
  route_mtu=${link_mtu:+$(echo "$settings" | sed -n 's/.*"routeMTU": *\([0-9][0-9]*\).*/\1/p')}
  [ -n "$route_mtu" ] || { echo "Cilium's agent does not tell its MTU" >&2; return 1; }
}

# changes_in NETNS AWK_OPTION...: for the way back, set pod_addresses first.
changes_in() {
  inside_of=$1
  shift
  # All are read before the first is made. IPv6 comes last: a link's new MTU changes that of its routes.
  changes=$(in_each_family changes_of_family "$@") && echo "$changes"
}
changes_of_family() {
  address_in "${pod_addresses-}"
  printf 'link show eth0\nroute show\nrule show\n' | nsenter --net="$inside_of" ip "-$family" -batch - |
    awk -v family="$family" -v address="$address" -v router="${router-}" -v range="${range-}" -v cluster="${cluster_range-}" "$@" "$(cat ./pod-link.awk)"
}

# unlike_ciliums NETNS LINK: sets `in_pod` to the commands that the pod's end needs, and `at_node` if the node's end needs an MTU.
unlike_ciliums() {
  if [ -e "$folder/settings" ] && [ ! -e "$folder/committed" ]; then is_committed=0; else is_committed=1; fi
  read_mtus || return
  in_pod=$(changes_in "$1" -v to=cilium -v router= -v is_committed=$is_committed -v link_mtu="$link_mtu" -v route_mtu="$route_mtu") || return
  read -r at_node < "/sys/class/net/$2/mtu" || return
  [ "$at_node" != "$link_mtu" ] || at_node=
}

# as_ciliums NETNS LINK: the pod's end first, so that no packet is too large meanwhile.
as_ciliums() {
  unlike_ciliums "$@" || return
  [ -z "$in_pod" ] || echo "$in_pod" | nsenter --net="$1" ip -batch - || return
  [ -z "$at_node" ] || { let_watchers_read; ip link set "$2" mtu "$link_mtu"; }
}

# as_flannels NETNS LINK ADDRESSES: what a pod has done to its own end can't keep the rollback from ending.
as_flannels() {
  flannels=$(line_of "/sys/class/net/$flannel_link/mtu") pod_addresses=$3
  ip link set "$2" mtu "${flannels:=$mtu}" || return
  changes_in "$1" -v to=flannel -v link_mtu="$flannels" -v route_mtu="$cilium_mtu" | nsenter --net="$1" ip -force -batch - || :
}

# Takes a line of list_pods, and sets `lxc`. Only a pod that flannel started has an alias.
is_moved() { lxc=$(lxc_of "$1") && { read -r former < "/sys/class/net/$lxc/ifalias"; } 2>/dev/null && [ -n "$former" ]; }

# For each_pod, when a commit is undone. It needs no agent.
as_in_trial() {
  is_moved "$1" || return 0
  pod_addresses=$3
  changes_in "$2" -v to=trial -v route_mtu="$cilium_mtu" | nsenter --net="$2" ip -force -batch -
} 2>/dev/null

# For each_pod. A pod that ends meanwhile is no failure.
mend() {
  is_moved "$1" || return 0
  why=$(as_ciliums "$2" "$lxc" 2>&1) || ! is_moved "$1" || { echo "$4/$5: $why" | tr '\n' ' ' && echo; }
}
