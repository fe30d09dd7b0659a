#!/bin/sh
# Cilium's CNI plugin, after plugins/cilium-cni/cmd and pkg/datapath/connector.
# shellcheck disable=SC2154 # the runtime sets the variables in capitals
socket=/var/run/cilium/cilium.sock
agent() { curl -q -sS --fail-with-body --noproxy '*' --unix-socket $socket -X "$1" ${3:+--data "$3"} "http://localhost/v1$2" 2>&1; }
field() { echo "$2" | sed -nE "s/.*\"$1\":\"?([^\",{}]+).*/\1/p"; }
argument() { echo "$CNI_ARGS" | tr ';' '\n' | sed -n "s/^$1=//p"; }
in_pod() { nsenter --net="$CNI_NETNS" "$@"; }
fail() {
  [ -z "${address-}" ] || agent DELETE "/ipam/$address?pool=default" >/dev/null
  printf '{"code":100,"msg":"%s"}' "$(printf %s "$1" | tr '"\\\n' '   ')"
  exit 1
}

version=$(field cniVersion "$(tr -d ' \n')")
if [ "$CNI_COMMAND" = DEL ]; then
  # An agent that is down forgets the endpoint when it starts and misses the interface.
  agent DELETE "/endpoint/cni-attachment-id:$CNI_CONTAINERID:$CNI_IFNAME" >/dev/null
  [ -z "$CNI_NETNS" ] || in_pod ip link delete "$CNI_IFNAME" 2>/dev/null
  exit 0
fi

# The real one gives up after 30 s, and this one after 5.
tries=25
until config=$(agent GET /config); do
  [ $((tries -= 1)) -gt 0 ] || fail "unable to connect to Cilium agent: $config. Is the agent running?"
  sleep 0.2
done
mtu=$(field deviceMTU "$config") route_mtu=$(field routeMTU "$config")
given=$(agent POST '/ipam?pool=default') || fail "unable to allocate IP via local cilium agent: $given"
address=$(field ipv4 "$given") router=$(field ip "$given")
lxc=$(printf 'lxc%.12s' "$(printf %s "$CNI_CONTAINERID:$CNI_IFNAME" | sha256sum)")
# An address that is set keeps udev from choosing another.
random_mac() { echo "02$(od -An -N5 -tx1 /dev/urandom | tr ' ' :)"; }
host_mac=$(random_mac) mac=$(random_mac)
ip link add "$lxc" address "$host_mac" mtu "$mtu" up type veth peer name "$CNI_IFNAME" address "$mac" mtu "$mtu" netns "$CNI_NETNS" ||
  fail 'unable to set up veth on host side'
echo 0 > "/proc/sys/net/ipv4/conf/$lxc/rp_filter"
in_pod ip -batch - <<END || fail 'unable to configure interfaces in container namespace'
link property add dev $CNI_IFNAME altname cilium_cni:$CNI_IFNAME
link set $CNI_IFNAME up
address add $address/32 dev $CNI_IFNAME
route add $router dev $CNI_IFNAME
route add default via $router mtu $route_mtu
END
said=$(agent PUT /endpoint/cilium-local:0 "{
  \"container-id\": \"$CNI_CONTAINERID\", \"container-interface-name\": \"$CNI_IFNAME\", \"mac\": \"$mac\", \"host-mac\": \"$host_mac\",
  \"interface-name\": \"$lxc\", \"interface-index\": $(cat "/sys/class/net/$lxc/ifindex"), \"addressing\": {\"ipv4\": \"$address\"},
  \"k8s-namespace\": \"$(argument K8S_POD_NAMESPACE)\", \"k8s-pod-name\": \"$(argument K8S_POD_NAME)\",
  \"state\": \"waiting-for-identity\", \"sync-build-endpoint\": true}") || fail "unable to create endpoint: $said"
printf '{"cniVersion":"%s","interfaces":[{"name":"%s","mac":"%s"},{"name":"%s","mac":"%s","sandbox":"%s"}],' \
  "$version" "$lxc" "$host_mac" "$CNI_IFNAME" "$mac" "$CNI_NETNS"
printf '"ips":[{"version":"4","interface":1,"address":"%s/32","gateway":"%s"}],"dns":{}}' "$address" "$router"
