# shellcheck shell=sh
# Gives a running pod a Cilium endpoint on the veth that flannel made, and takes it back. Functions only.
# A tc filter in front of Cilium's program, the bypass, keeps its packets on the bridge.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

leases=/var/lib/cni/networks/cbr0
# Cilium's filter has priority 2 meanwhile. The program is one instruction: accept.
bypass='ingress protocol all pref 1 handle 0xc1 bpf'
accept='direct-action bytecode "1,6 0 0 0"'

# ask_again LINK NETNS: a pod that loses its link forgets its neighbours. If it asks for one before both ends carry packets again,
# it would wait a second for the answer.
ask_again() {
  for _ in 1 2 3 4 5 6 7 8 9 10; do
    case $(ip link show "$1" && nsenter --net="$2" ip link show eth0) in *'state UP'*'state UP'*) break ;; esac
    sleep 0.02
  done
  nsenter --net="$2" ip neigh flush dev eth0 nud incomplete || :
} 2>/dev/null

# rename_link FROM TO NETNS: kernels before 6.2 rename only an interface that is down. That takes a millisecond.
rename_link() {
  [ "$1" = "$2" ] || ip link set "$1" name "$2" 2>/dev/null ||
    { printf 'link set %s down\nlink set %s name %s\nlink set %s up\n' "$1" "$1" "$2" "$2" | ip -batch - && ask_again "$2" "$3"; }
}

# find_link NETNS: as find_veth, for an adoption.
# An agent that starts deletes every veth whose indexes mirror those of an lxc interface. On a node that is a container, that can
# be the node's own eth0. So such a pod's end gets another index first.
find_link() {
  find_veth "$1" || return
  case $links in *"@if$index:"*) ;; *) return 0 ;; esac
  ! echo "$links" | grep -q "^$inside: [^:]*@if$index:" || { (go_first; renumber "$link" "$index" "$1") && find_link "$1"; }
}

# Before the first pod is adopted: beside adoptions, such a pod can be cut off for half a second.
# What fails here, its adoption tries again and reports.
renumber_ahead() {
  ip -o link show type veth | grep -qvE '^[0-9]+: (veth|lxc|cilium_)' || return 0
  list_pods | while read -r id netns _; do
    [ -e "/sys/class/net/$(lxc_of "$id")" ] || find_link "$netns" </dev/null >/dev/null 2>&1 || :
  done
}

# renumber LINK INDEX NETNS: gives a port of the bridge another index. A visit to another namespace does that, if its own is taken
# when it returns. The pod is without a link for about 0.1 s.
renumber() {
  ip link set "$1" netns "$3" || return
  ip link add cni-migrate index "$2" type bridge
  nsenter --net="$3" ip link set "$1" netns $$
  printf 'link set %s master cni0 up\nlink set %s type bridge_slave hairpin on\n' "$1" "$1" | ip -batch -
  joined=$?
  ask_again "$1" "$3"
  ip link delete cni-migrate && return $joined
}

add_bypass() { printf 'qdisc replace dev %s clsact\nfilter replace dev %s %s %s\n' "$1" "$1" "$bypass" "$accept" | tc -batch -; }
# An error means that a switch has just removed it.
remove_bypass() { echo "filter delete dev $1 $bypass" | tc -batch - 2>/dev/null; }

# limit_again ID LINK: the CNI plugin `bandwidth` sends a pod's packets through an interface that limits them, which is still there.
limit_again() {
  set -- "$1" "$2" /sys/class/net/bwp*
  [ -e "$3" ] || return 0
  limiter=$(printf 'bwp%.12s' "$(printf %s "cbr0$1" | sha512sum)")
  [ -e "/sys/class/net/$limiter" ] || return 0
  tc qdisc delete dev "$2" ingress
  printf 'qdisc add dev %s ingress\nfilter add dev %s ingress protocol all pref 1 u32 match u32 0 0 flowid 1:1 %s\n' \
    "$2" "$2" "action mirred egress redirect dev $limiter" | tc -batch -
}

# reserve ADDRESSES POD. An earlier attempt may have got this far. If another pod has the address, the agent refuses the endpoint.
reserve() {
  address_in "$1"
  [ -n "$address" ] || return 0
  said=$(agent POST "/ipam/$address?owner=$2&pool=default")
  case $said in *200 | *'already allocated'*) ;; *) echo "the agent does not reserve $address: $said" >&2; return 1 ;; esac
}
unreserve() { address_in "$1"; [ -z "$address" ] || agent DELETE "/ipam/$address?pool=default" >/dev/null || :; }
addressing() { address_in "$1"; [ -z "$address" ] || printf ', "ipv%s": "%s", "ipv%s-pool-name": "default"' "$family" "$address" "$family"; }

# adopt ID NETNS ADDRESSES NAMESPACE NAME UID WAITS
# WAITS is false for a pod that runs: when a build that was waited for fails, the agent sets the interface down.
adopt() {
  lxc=$(lxc_of "$1")
  known=$(agent GET "$(endpoint_of "$1")")
  case $known in
    *200) is_half_released "$lxc" || { as_ciliums "$2" "$lxc"; return; }; release "$@" ;;
    *404) ;;
    *) echo "Cilium's agent does not answer" >&2; return 1 ;;
  esac
  find_link "$2" || return
  # The pod has this MAC address in its ARP cache. The kernel drops frames for another one, once they skip the bridge.
  read -r gateway < /sys/class/net/cni0/address || return
  let_watchers_read
  if [ "$link" != "$lxc" ]; then
    # The alias is for the rollback.
    read -r former < "/sys/class/net/$link/address" && ip link set "$link" alias "$link $former" && rename_link "$link" "$lxc" "$2" || return
  fi
  # After the renaming: a rollback finds the pod by that name.
  ip link set "$lxc" address "$gateway" && as_ciliums "$2" "$lxc" || return
  echo 0 > "/proc/sys/net/ipv4/conf/$lxc/rp_filter"
  # The queue for a limit on what the pod sends has the place of Cilium's.
  add_bypass "$lxc" 2>/dev/null || { tc qdisc delete dev "$lxc" ingress 2>/dev/null; add_bypass "$lxc"; } || return
  in_each_family reserve "$3" "$4/$5" || return
  addressed=$(in_each_family addressing "$3")
  said=$(agent PUT /endpoint/cilium-local:0 "{
    \"container-id\": \"$1\", \"container-interface-name\": \"eth0\", \"container-netns-path\": \"/var/run/cilium/netns/${2##*/}\",
    \"mac\": \"$mac\",
    \"interface-name\": \"$lxc\", \"interface-index\": $index, \"host-mac\": \"$gateway\",
    \"addressing\": {${addressed#, }},
    \"k8s-namespace\": \"$4\", \"k8s-pod-name\": \"$5\", \"k8s-uid\": \"$6\",
    \"state\": \"waiting-for-identity\", \"sync-build-endpoint\": $7, \"datapath-configuration\": {}}")
  case $said in *201) return 0 ;; esac
  # The agent keeps an address that an endpoint has.
  in_each_family unreserve "$3"
  echo "the agent refuses the endpoint: $said" >&2
  return 1
}

# Frees the address too. An agent that is down forgets the endpoint when it starts and misses the interface.
forget_endpoint() { agent DELETE "$(endpoint_of "$1")" >/dev/null || :; }

has_program() {
  case $(tc filter show dev "$1" ingress) in *cil_from_cont*) ;; *) echo 'the agent has not loaded its program yet' >&2; return 1 ;; esac
}

# While flannel carries the pods, nothing that the agent does may cut one off.
keep_links_up() {
  for path in /sys/class/net/lxc????????????; do
    read -r flags < "$path/flags" && [ $((flags & 1)) = 0 ] && ip link set "${path##*/}" up
  done 2>/dev/null
}

# A pod that ends meanwhile is no failure.
adopt_running() {
  why=$(adopt "$@" false 2>&1 && has_program "$lxc" 2>&1) && [ -e "$results/cbr0-$1-eth0" ] && return
  if [ ! -e "$results/cbr0-$1-eth0" ] || ! nsenter --net="$2" ip link show eth0 >/dev/null 2>&1; then forget_endpoint "$1"
  else echo "$4/$5: $why" | tr '\n' ' ' && echo
  fi
}

# Of a pod that has an endpoint. The agent does not notice that its interface has another name, address or no program.
is_half_released() {
  [ "$(line_of "$live/network")" = flannel ] || return
  [ -e "/sys/class/net/$1" ] || return 0
  # Its former address may be the bridge's, which an adoption gives it too.
  own_mac=$(line_of "/sys/class/net/$1/address")
  case $(line_of "/sys/class/net/$1/ifalias") in *" $own_mac") [ "$own_mac" = "$(line_of /sys/class/net/cni0/address)" ] || return 0 ;; esac
  queues=$(tc qdisc show dev "$1") && case $queues in *clsact*) false ;; esac
}

release() {
  lxc=$(lxc_of "$1")
  if [ -e "/sys/class/net/$lxc" ]; then give_back "$@"; link=$name; else find_veth "$2" 2>/dev/null; fi
  # After the renaming: the agent sets the interface down, if it finds it by its name.
  [ ! -e "/sys/class/net/$lxc" ] || return 0
  forget_endpoint "$1"
  [ -n "$link" ] || return 0
  # Cilium's filter and the bypass go at once, with their queue. Last: until now the agent could attach its program again.
  tc qdisc delete dev "$link" clsact 2>/dev/null
  limit_again "$1" "$link" >/dev/null 2>&1 || [ ! -e "/sys/class/net/$link" ] || echo "$4/$5: its bandwidth limit can't be restored"
}

# A release or an adoption that was cut short beside the renaming has left the alias.
finish_renamings() {
  for link in $(interfaces 'veth*'); do
    case $(line_of "/sys/class/net/$link/ifalias") in "$link "*) as_new_interface "$link" && ip link set "$link" alias '' ;; esac
  done 2>/dev/null || :
}

give_back() {
  let_watchers_read
  # A pod that Cilium's plugin started has no alias.
  read -r name mac < "/sys/class/net/$lxc/ifalias" || name=$(printf 'veth%.8s' "$1") mac=
  {
    # The pod forgets its neighbours first. After a commit they have the MAC address of a bridge that is gone, and of this interface.
    as_flannels "$2" "$lxc" "$3" && { [ -z "$mac" ] || ip link set "$lxc" address "$mac"; } &&
      rename_link "$lxc" "$name" "$2" && as_new_interface "$name" && ip link set "$name" alias '' up
  } >/dev/null 2>&1 || [ ! -e "/sys/class/net/$lxc" ] || echo "$4/$5: $lxc can't be given back to flannel"
}

# After the commit the bridge was deleted, and Cilium's plugin has started pods without it.
join_bridge() {
  lxc=$(lxc_of "$1")
  [ ! -e "/sys/class/net/$lxc/master" ] || return 0
  let_watchers_read
  printf 'link set %s master cni0\nlink set %s type bridge_slave hairpin on\n' "$lxc" "$lxc" | ip -batch - 2>/dev/null ||
    [ ! -e "/sys/class/net/$lxc" ] || echo "$4/$5: $lxc can't join cni0"
}

# Tells flannel's IPAM of the pods that started and ended while Cilium's gave out the addresses.
sync_leases() {
  mkdir -p "$leases" /var/lib/cni/flannel
  for lease in "$leases"/[0-9a-f]*[.:]*; do
    id=$(line_of "$lease" | tr -d '\r')
    [ -e "$results/cbr0-$id-eth0" ] || [ -e "$live/started/$id" ] || rm -f "$lease" ${id:+"/var/lib/cni/flannel/$id"}
  done
  # shellcheck disable=SC2086 # $range6 may be none
  subnets=$(printf ',[{"subnet":"%s"}]' "$range" $range6)
  list_pods | while read -r id _ addresses _; do
    for address in "${addresses%,*}" "${addresses#*,}"; do
      grep -qs "^$id" "$leases/$address" || printf '%s\r\neth0' "$id" > "$leases/$address"
    done
    # With it, flannel's plugin frees the address when the pod ends.
    [ -e "/var/lib/cni/flannel/$id" ] ||
      printf '{"cniVersion":"1.0.0","name":"cbr0","type":"bridge","ipam":{"type":"host-local","ranges":[%s]}}' \
        "${subnets#,}" > "/var/lib/cni/flannel/$id"
  done
}
