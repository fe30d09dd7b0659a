# shellcheck shell=sh
# The node's routes to pods, and the two interfaces that have the pods' gateway address. Functions only.
# flannel and Cilium both write a route for each node's range, and the last one wins. Ours are twice as specific.
# shellcheck disable=SC2154 # state.sh and main.sh set the variables

. ../../netfilter/whole-rules.sh

# Fails while an interface is missing, as after a reboot.
route_by() { ip -force -batch "$folder/routes-$1"; }

# Cilium knows the node's own packets, such as the kubelet's probes, by a mark. kube-router accepts them before Cilium's
# rule sets it. host_mark -A, -C or -D
host_mark() {
  iptables -w 2 -t mangle "$1" POSTROUTING -o cilium_host -m addrtype --src-type LOCAL -m mark --mark 0/0xf00 \
    -m comment --comment cni-migrate -j MARK --set-xmark 0xc00/0xf00
}
mark_host() { host_mark -C 2>/dev/null || host_mark -A; }

# portmap masquerades clients of a host port from its pod's subnet, so that answers pass the node. A pod that started on Cilium, before
# a rollback, has a /32. Cilium's own rule for this needs a mark that is off beside kube-router.
widen_host_ports() {
  rules=$(whole_rules iptables-save -t nat) || return
  printf '%s\n' "$rules" | awk -v range="$range" '
    BEGIN { print "*nat" }
    $2 ~ /^CNI-DN-/ && $3 == "-s" && $4 ~ /\/32$/ && $4 != "127.0.0.1/32" && $NF == "CNI-HOSTPORT-SETMARK" {
      $1 = "-D"; print
      $1 = "-I"; $4 = range; print
    }
    END { print "COMMIT" }' | iptables-restore -w --noflush
}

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

# flannel's plugin makes the bridge only for a new pod. A fixed MAC address does not change with the ports.
make_bridge() {
  [ -e /sys/class/net/cni0 ] || {
    ip link add cni0 mtu "$mtu" type bridge && ip link set cni0 address "$(line_of /sys/class/net/cni0/address)"
  } || return
  ip address show dev cni0 | grep -qF "inet $router/" || ip address add "$router/${range#*/}" dev cni0 || return
  # Under Cilium a pod's packets come from the bridge, and the route back is another.
  echo 0 > /proc/sys/net/ipv4/conf/cni0/rp_filter && ip link set cni0 up
}
