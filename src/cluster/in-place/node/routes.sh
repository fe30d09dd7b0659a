# shellcheck shell=sh
# The node's routes to pods, and the two interfaces that have the pods' gateway address. Functions only.
# flannel and Cilium both write a route for each node's range, and the last one wins. Ours are twice as specific.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

# Fails while an interface is missing, as after a reboot.
route_by() { ip -force -batch "$folder/routes-$1"; }

# By their destinations, which are the same for both networks: FRR has our protocol number too. An error means that one is gone.
unpin_routes() {
  sed -E 's/^route replace ([^ ]+ proto 197( table 197)?) .*/route delete \1/' "$folder/routes-flannel" | ip -force -batch - || :
} 2>/dev/null

# Two rules do what Cilium does by marks, which kube-router disturbs. Each takes -A, -C or -D.
# Cilium knows the node's own packets, such as the kubelet's probes, by a mark. kube-router accepts them before Cilium's rule sets it.
host_mark() {
  $xtables -w 2 -t mangle "$1" POSTROUTING -o cilium_host -m addrtype --src-type LOCAL -m mark --mark 0/0xf00 \
    -m comment --comment cni-migrate -j MARK --set-xmark 0xc00/0xf00
}
# The node may send a pod's packet to another pod without masquerading it: for a Service with externalTrafficPolicy: Local, or a host
# port. Cilium would hand over the answer directly, untranslated. Its own rule for this needs the identity mark, which is off.
hairpin() {
  $xtables -w 2 -t nat "$1" POSTROUTING -s "$range" -o cilium_host -m conntrack --ctstate DNAT \
    -m comment --comment cni-migrate -j SNAT --to-source "$router"
}
add_rule() { $1 -C 2>/dev/null || $1 -A; }
remove_rule() { while $1 -D 2>/dev/null; do :; done; }
add_rules() { in_each_family add_rule host_mark && in_each_family add_rule hairpin; }
remove_rules() { in_each_family remove_rule host_mark; in_each_family remove_rule hairpin; }

# With WireGuard, Cilium's program on the uplink takes the tunnel's packets to be encrypted. An agent that starts may have its tunnel
# before that program. This filter stands behind it, and drops whole UDP packets to the tunnel's port. Offsets are from the IP header.
fence_filter='egress protocol ip pref 3 handle 0xc2 bpf'
fence() {
  [ -n "$tunnel_port" ] || return 0
  case $(tc filter show dev "$uplink" egress 2>/dev/null) in *' handle 0xc2 '*) return 0 ;; esac
  printf 'qdisc replace dev %s clsact\nfilter replace dev %s %s direct-action bytecode "%s"\n' "$uplink" "$uplink" "$fence_filter" \
    "8,48 0 0 4293918729,21 0 5 17,40 0 0 4293918726,69 3 0 8191,40 0 0 4293918742,21 0 1 $tunnel_port,6 0 0 2,6 0 0 4294967295" | tc -batch -
}
remove_fence() { [ -z "$tunnel_port" ] || echo "filter delete dev $uplink $fence_filter" | tc -batch - 2>/dev/null || :; }

# give_address LINK ADDRESS/BITS OPTION...
give_address() {
  ip address show dev "$1" | grep -qF " ${2%/*}/" && return
  given="$2 dev $1"
  shift 2
  # shellcheck disable=SC2086 # several words, or none
  ip address add $given $nodad "$@"
}

ping_rule() { ip rule "$1" priority 197 iif lo ipproto 1 lookup 197; }

# Left alone, the agent takes a random address of the node's range, which a pod may have. It keeps one in scope link, and of IPv6 a global one.
# Once Cilium has carried pods, it remembers the address in the API.
make_router() {
  if [ "$(line_of "$folder/decision")" = cilium ]; then scope='global'; else scope='link'; fi
  [ -e /sys/class/net/cilium_host ] || ip link add cilium_host type veth peer name cilium_net || return
  give_address cilium_host "$router/32" scope "$scope" || return
  [ -z "$router6" ] || in_ipv6 give_address cilium_host "$router6/128" || return
  # Fails when it exists.
  ping_rule add 2>/dev/null
  ip link set cilium_net up && ip link set cilium_host up
}

# As Cilium has it by itself: masquerading takes no address in scope link. An interface without any address loses its routes.
make_router_global() {
  ip address show dev cilium_host scope global | grep -qF "inet $router/32" ||
    printf 'address %s dev cilium_host\n' "replace ${range%/*}/32" "delete $router/32" "add $router/32" "delete ${range%/*}/32" |
    ip -force -batch -
}

# Gives an interface the rp_filter that it would get if it were made now: the default, and then what udev has systemd-sysctl set.
as_new_interface() {
  line_of /proc/sys/net/ipv4/conf/default/rp_filter > "/proc/sys/net/ipv4/conf/$1/rp_filter" || return
  [ ! -x /lib/systemd/systemd-sysctl ] || /lib/systemd/systemd-sysctl --prefix="/net/ipv4/conf/$1" 2>/dev/null || :
}

address_bridge() { give_address cni0 "$router/${range#*/}"; }

# flannel's plugin makes the bridge only for a new pod. A fixed MAC address does not change with the ports.
make_bridge() {
  [ -e /sys/class/net/cni0 ] || {
    ip link add cni0 mtu "$mtu" type bridge && ip link set cni0 address "$(line_of /sys/class/net/cni0/address)"
  } || return
  in_each_family address_bridge || return
  hold_sysctl bridge "$bridge_filter" 0 && ip link set cni0 up
}

# Under Cilium a pod's packets come from the bridge, and the route back is another. Starts no program.
bridge_filter=net/ipv4/conf/cni0/rp_filter
loosen_bridge() {
  filter=0
  # dash gets one digit of such a file, and then fails.
  [ ! -e "/proc/sys/$bridge_filter" ] || read -r filter < "/proc/sys/$bridge_filter"
  [ "$filter" != 0 ] || return 0
  echo 0 > "/proc/sys/$bridge_filter" || { echo "cni0 has rp_filter=$filter, which drops the packets of pods on Cilium" >&2; return 1; }
}
