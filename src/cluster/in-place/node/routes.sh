# shellcheck shell=sh
# The node's routes to pods, and the two interfaces that have the pods' gateway address. Functions only.
# flannel and Cilium both write a route for each node's range, and the last one wins. Ours are twice as specific.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

# Fails while an interface is missing, as after a reboot.
route_by() { ip -force -batch "$folder/routes-$1"; }

# Two rules do what Cilium does by marks, which kube-router disturbs. Each takes -A, -C or -D.
# Cilium knows the node's own packets, such as the kubelet's probes, by a mark. kube-router accepts them before Cilium's rule sets it.
host_mark() {
  iptables -w 2 -t mangle "$1" POSTROUTING -o cilium_host -m addrtype --src-type LOCAL -m mark --mark 0/0xf00 \
    -m comment --comment cni-migrate -j MARK --set-xmark 0xc00/0xf00
}
# The node may send a pod's packet to another pod without masquerading it: for a Service with externalTrafficPolicy: Local, or a host
# port. Cilium would hand over the answer directly, untranslated. Its own rule for this needs the identity mark, which is off.
hairpin() {
  iptables -w 2 -t nat "$1" POSTROUTING -s "$range" -o cilium_host -m conntrack --ctstate DNAT \
    -m comment --comment cni-migrate -j SNAT --to-source "$router"
}
add_rules() { for rule in host_mark hairpin; do $rule -C 2>/dev/null || $rule -A || return; done; }
remove_rules() { for rule in host_mark hairpin; do while $rule -D 2>/dev/null; do :; done; done; }

ping_rule() { ip rule "$1" priority 197 iif lo ipproto 1 lookup 197; }

# Left alone, the agent takes a random address of the node's range, which a pod may have. It keeps one in scope link.
# Once Cilium has carried pods, it remembers the address in the API.
make_router() {
  if [ "$(line_of "$folder/decision")" = cilium ]; then scope='global'; else scope='link'; fi
  [ -e /sys/class/net/cilium_host ] || ip link add cilium_host type veth peer name cilium_net || return
  ip address show dev cilium_host | grep -qF "inet $router/32" || ip address add "$router/32" dev cilium_host scope "$scope" || return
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

# flannel's plugin makes the bridge only for a new pod. A fixed MAC address does not change with the ports.
make_bridge() {
  [ -e /sys/class/net/cni0 ] || {
    ip link add cni0 mtu "$mtu" type bridge && ip link set cni0 address "$(line_of /sys/class/net/cni0/address)"
  } || return
  ip address show dev cni0 | grep -qF "inet $router/" || ip address add "$router/${range#*/}" dev cni0 || return
  # Under Cilium a pod's packets come from the bridge, and the route back is another.
  hold_sysctl bridge net/ipv4/conf/cni0/rp_filter 0 && ip link set cni0 up
}
