package host

import (
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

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

func TestAnAddressComesBackWithItsBroadcastAddress(t *testing.T) {
	onNode(t, "ip address add 192.0.2.10/24 broadcast 192.0.2.127 dev eth0")
	const show = "ip -4 -oneline address show eth0"
	before := nettest.Sh(t, show)
	nettest.Must(t, Save())
	nettest.Sh(t, "ip address flush eth0")
	nettest.Must(t, Restore())
	expect(t, nettest.Sh(t, show), before)
}

func TestAGuardWaitsWhileANetworkManagerHasIPv6Off(t *testing.T) {
	for name, script := range map[string]string{
		"address": "ip address add 2001:db8::10/64 dev eth0 nodad",
		"route":   "ip route add 2001:db8::/64 dev eth0",
	} {
		t.Run(name, func(t *testing.T) {
			onNode(t, script)
			const show = "ip -6 route show 2001:db8::/64 | cut -d ' ' -f 1-3; ip -6 -oneline address show scope global | awk '{ print $4 }'"
			before := nettest.Sh(t, show)
			nettest.Must(t, Save())
			nettest.Sh(t, `off=/proc/sys/net/ipv6/conf/eth0/disable_ipv6
				echo 1 > $off; (sleep 0.2; echo 0 > $off) > /dev/null 2>&1 &`)
			nettest.Must(t, Restore())
			expect(t, nettest.Sh(t, show), before)
		})
	}
}

func TestAGuardWaitsOnlyOnceForIPv6ThatStaysOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wait ipv6Wait
		start := time.Now()
		for range 100 {
			if err := wait.around(func() error { return unix.EACCES }); !errors.Is(err, unix.EACCES) {
				t.Fatalf("got %v, wanted the kernel's refusal", err)
			}
		}
		expect(t, time.Since(start).String(), "2s")
	})
}
