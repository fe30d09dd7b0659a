package host

import (
	"os"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/nettest"
)

func expect(t *testing.T, got, wanted string) {
	t.Helper()
	if got != wanted {
		t.Errorf("got:\n%s\nwanted:\n%s", got, wanted)
	}
}

// attach adds filters. Each is `LINK DIRECTION PROGRAM`.
func attach(t *testing.T, priority uint16, filters ...string) {
	for at, one := range filters {
		words := strings.Fields(one)
		nettest.Attach(t, words[0], words[1], words[2], priority+uint16(at))
	}
}

func attached(t *testing.T) string {
	return nettest.Sh(t, `for link in eth0 eth1; do for direction in ingress egress; do
		tc filter show dev $link $direction | sed -n "s/.* handle 0x1 \([^ ]*\).*/$link $direction \1/p"; done; done`)
}

func onNode(t *testing.T, script string) {
	nettest.Enter(t)
	t.Chdir(t.TempDir())
	nettest.Sh(t, "ip link add eth0 up type veth peer name eth1; ip link set eth1 up\n"+script)
}

func TestAGuardRemovesOnlyCiliumsNewFilters(t *testing.T) {
	onNode(t, "touch holds-agent")
	attach(t, 1, "eth0 ingress bpf_overlay.o:[from-overlay]")
	nettest.Must(t, Save())
	attach(t, 2, "eth0 ingress cil_from_netdev-eth0", "eth0 ingress theirs.o:[main]", "eth1 egress cil_to_netdev-eth1")
	nettest.Must(t, Restore())
	expect(t, attached(t), "eth0 ingress bpf_overlay.o:[from-overlay]\neth0 ingress theirs.o:[main]\n")
	nettest.Must(t, removeFromLinks())
	expect(t, attached(t), "eth0 ingress theirs.o:[main]\n")
}

func TestOnlyDevicesOnWhichCiliumServesServicesLoseTheirFilters(t *testing.T) {
	onNode(t, "")
	if _, err := os.Stat(pinned); err == nil {
		t.Skip("this machine runs Cilium")
	}
	attach(t, 1, "eth0 ingress cil_from_netdev-eth0", "eth0 egress cil_to_netdev-eth0", "eth0 egress theirs.o", "eth1 ingress cil_from_netdev-eth1")
	_, err := Node{}.FreeDevices(nothing{})
	nettest.Must(t, err)
	expect(t, attached(t), "eth0 egress theirs.o\neth1 ingress cil_from_netdev-eth1\n")
}

func TestRoutesComeBackWholeOnAnInterfaceThatWasMadeAnew(t *testing.T) {
	const made = "ip link add up0 type veth peer name up1; ip link set up0 addrgenmode none; ip link set up1 addrgenmode none; ip link set up1 up\n"
	onNode(t, made+`ip link set up0 up
		ip address add 192.0.2.10/24 dev up0; ip address add 2001:db8::10/64 dev up0 nodad
		ip route add 198.51.100.1 dev up0
		ip route add default via 198.51.100.1 proto dhcp metric 7 mtu 1400 src 192.0.2.10
		ip route add 10.1.0.0/16 table 1000 nexthop via 192.0.2.1 weight 2 nexthop via 192.0.2.2
		ip route add 10.2.0.0/16 via 203.0.113.1 dev up0 onlink
		ip route add 10.3.0.0/16 via inet6 2001:db8::1 dev up0
		ip route add blackhole 10.4.0.0/16
		ip -6 route add default via 2001:db8::1 pref high`)
	const show = `ip route show table all | grep -v 'table local\|fe80::/64\|ff00::' | sed 's/ linkdown//' | sort`
	before := nettest.Sh(t, show)
	nettest.Must(t, Save())
	nettest.Sh(t, "ip link delete up0; ip route delete blackhole 10.4.0.0/16\n"+made)
	nettest.Must(t, Restore())
	expect(t, nettest.Sh(t, show), before)
}
