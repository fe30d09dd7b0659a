package pods

import (
	"net/netip"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

func TestADualStackPodIsAsCiliumsAndThenAsItWas(t *testing.T) {
	address, to := netip.MustParseAddr, netip.MustParsePrefix
	pod := Pod{Netns: nettest.Enter(t), Addresses: []netip.Addr{address("10.42.0.7"), address("fd00:42::7")}}
	nettest.Sh(t, `ip link add eth0 mtu 1450 type veth peer name end mtu 1450; ip link set end up; ip link set eth0 up
		ip address add 10.42.0.7/24 dev eth0; ip address add fd00:42::7/64 dev eth0 nodad
		for to in 10.42.0.0/16 default; do ip route add $to via 10.42.0.1; done
		for to in fd00:42::/56 default; do ip -6 route add $to via fd00:42::1; done`)
	shape := func() string {
		const script = `{ ip route; ip -6 route; } | grep -v ^fe80; ip -o link show eth0 | grep -oE 'mtu [0-9]+|altname.*'`
		return strings.NewReplacer(" linkdown", "", " pref medium", "").Replace(nettest.Sh(t, script))
	}
	before := shape()
	link, err := kernel.Link("end")
	if err != nil {
		t.Fatal(err)
	}
	const ciliums = `default via 10.42.0.1 dev eth0 mtu 1450
10.42.0.1 dev eth0 scope link
fd00:42::1 dev eth0 metric 1024
default via fd00:42::1 dev eth0 metric 1024 mtu 1450
mtu 1500
altname cilium_cni:eth0
`
	if err := pod.asCiliums(store.Under(t.TempDir()), link, mtus); err != nil || shape() != ciliums {
		t.Fatalf("%v\n%s", err, shape())
	}
	ipv4 := requests.Family{Router: address("10.42.0.1"), Own: to("10.42.0.0/24"), Cluster: to("10.42.0.0/16")}
	settings := requests.Settings{Families: []requests.Family{ipv4, family}, FlannelMTU: 1450, CiliumMTU: 1450}
	if err := pod.asFlannels(link, settings); err != nil || shape() != before {
		t.Errorf("%v\n%s\nwas\n%s", err, shape(), before)
	}
}

func TestAPodThatStartsInTheTrialHasSingleAddresses(t *testing.T) {
	address := netip.MustParseAddr
	pod := Pod{Netns: nettest.Enter(t), Addresses: []netip.Addr{address("10.42.0.7"), address("fd00:42::7")}}
	nettest.Sh(t, `ip link add eth0 type veth peer name end; ip link set end up; ip link set eth0 up
		ip address add 10.42.0.7/24 dev eth0; ip address add fd00:42::7/64 dev eth0 nodad
		ip route add default via 10.42.0.1; ip -6 route add default via fd00:42::1`)
	nettest.Must(t, pod.AsIfCiliumStarted(mtus))
	const script = `ip -o address show eth0 scope global | awk '{ print $4 }'; { ip route; ip -6 route; } | grep -v ^fe80`
	const ciliums = `10.42.0.7/32
fd00:42::7/128
default via 10.42.0.1 dev eth0 mtu 1450
10.42.0.1 dev eth0 scope link
fd00:42::1 dev eth0 metric 1024
default via fd00:42::1 dev eth0 metric 1024 mtu 1450
`
	if shape := strings.NewReplacer(" linkdown", "", " pref medium", "").Replace(nettest.Sh(t, script)); shape != ciliums {
		t.Error(shape)
	}
}
