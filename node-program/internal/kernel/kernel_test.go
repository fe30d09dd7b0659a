package kernel

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
)

func TestConntrackTakesTranslatedConnectionsOfBothFamilies(t *testing.T) {
	nettest.Enter(t)
	tracker, err := OpenTracker()
	if err != nil {
		t.Fatal(err)
	}
	end := netip.MustParseAddrPort
	var want []Tracked
	for _, ends := range [][4]string{
		{"192.0.2.9:5001", "192.0.2.1:30080", "10.42.0.0:6001", "10.42.1.5:80"},
		{"[2001:db8::9]:5001", "[2001:db8::1]:30080", "[fd00:42::]:6001", "[fd00:42:0:1::5]:80"},
	} {
		first := Tracked{end(ends[0]), end(ends[1]), end(ends[2]), end(ends[3]), 7, true}
		second := first
		second.Server = second.Backend
		// The third has an answer that the second claims already.
		for _, change := range [][2]Tracked{{{}, first}, {first, second}, {{}, first}} {
			if err := tracker.Put(change[0], change[1]); err != nil {
				t.Fatal(err)
			}
		}
		want = append(want, second)
	}
	got, err := ListTracked()
	slices.SortFunc(got, func(a, b Tracked) int { return a.Client.Compare(b.Client) })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

// A route that is written again wakes the keeper again.
func TestRoutesOfEachKindAreWrittenOnceAndRemoved(t *testing.T) {
	nettest.Enter(t)
	nettest.Sh(t, `ip link add one type veth peer name two; ip link set one up; ip link set two up; ip link set lo up
		ip address add 192.0.2.1/24 dev one; ip address add 2001:db8::1/64 dev one nodad`)
	to, address := netip.MustParsePrefix, netip.MustParseAddr
	routes := []requests.Route{
		{To: to("10.42.1.0/25"), Via: address("192.0.2.2")},
		{To: to("10.42.2.0/25"), Via: address("10.42.2.0"), Device: "two", IsOnLink: true},
		{To: to("10.42.3.0/25"), Device: "two", Source: address("192.0.2.1"), MTU: 1450},
		{To: to("10.42.3.1/32"), Device: "two", Table: 197},
		{To: to("fd00:1::/65"), Via: address("2001:db8::2")},
		{To: to("fd00:2::/65"), Via: address("fd00:2::"), Device: "two", IsOnLink: true},
		{To: to("fd00:3::/65"), Device: "two", Source: address("2001:db8::1"), MTU: 1450},
	}
	for at := range routes {
		routes[at].Protocol = 197
	}
	const listed = `10.42.3.1 dev two table 197 scope link
10.42.1.0/25 via 192.0.2.2 dev one
10.42.2.0/25 via 10.42.2.0 dev two onlink
10.42.3.0/25 dev two scope link src 192.0.2.1 mtu 1450
fd00:1::/65 via 2001:db8::2 dev one metric 1024 pref medium
fd00:2::/65 via fd00:2:: dev two metric 1024 onlink pref medium
fd00:3::/65 dev two src 2001:db8::1 metric 1024 mtu 1450 pref medium
`
	list := func() string {
		return strings.ReplaceAll(nettest.Sh(t, "ip route show table all proto 197"), " linkdown", "")
	}
	if err := Route(routes); err != nil || list() != listed {
		t.Fatalf("%v\n%s", err, list())
	}
	// Writing it again would take this mark away.
	nettest.Sh(t, `ip route change fd00:1::/65 via 2001:db8::2 proto 197 advmss 999
		ip route change fd00:2::/65 via fd00:2:: dev two onlink proto 197 advmss 999
		ip route change fd00:3::/65 dev two src 2001:db8::1 mtu 1450 proto 197 advmss 999`)
	if err := Route(routes); err != nil || strings.Count(list(), "advmss") != 3 {
		t.Errorf("%v\n%s", err, list())
	}
	if err := Unroute(routes); err != nil || list() != "" {
		t.Errorf("%v\n%s", err, list())
	}
}
