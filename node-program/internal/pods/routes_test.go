package pods

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// These routes are as netlink lists those that flannel gives a pod over IPv6.
var family = requests.Family{
	Router: netip.MustParseAddr("fd00:42::1"), Own: netip.MustParsePrefix("fd00:42::/64"), Cluster: netip.MustParsePrefix("fd00:42::/56"),
}

func listed(to string, via net.IP, protocol netlink.RouteProtocol, priority int) netlink.Route {
	return netlink.Route{
		Dst: kernel.IPNet(netip.MustParsePrefix(to)), Gw: via, LinkIndex: 2, Protocol: protocol, Priority: priority,
		Family: netlink.FAMILY_V6, Table: unix.RT_TABLE_MAIN, Type: unix.RTN_UNICAST,
	}
}

func flannels() view {
	router := family.Router.AsSlice()
	return view{address: netip.MustParseAddr("fd00:42::7"), eth0: 2, rules: 2, routes: []netlink.Route{
		listed("fd00:42::/64", nil, unix.RTPROT_KERNEL, 256), listed("fd00:42::/56", router, unix.RTPROT_BOOT, 1024),
		listed("fe80::/64", nil, unix.RTPROT_KERNEL, 256), listed("::/0", router, unix.RTPROT_BOOT, 1024),
	}}
}

// expect also makes the edits.
func (v *view) expect(t *testing.T, edits []edit, want ...string) {
	t.Helper()
	var got []string
	for _, one := range edits {
		got = append(got, fmt.Sprint([]string{"add ", "change ", "remove "}[one.verb], one.route.Dst, " ", one.route.MTU))
		v.routes = slices.DeleteFunc(v.routes, func(route netlink.Route) bool { return route.Dst.String() == one.route.Dst.String() })
		if one.route.Type = unix.RTN_UNICAST; one.verb != remove {
			v.routes = append(v.routes, one.route)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

var mtus = cilium.MTUs{Link: 1500, Route: 1450}

func TestThereAndBack(t *testing.T) {
	pod := flannels()
	pod.expect(t, pod.toCilium(mtus, false), "change ::/0 1450", "remove fd00:42::/56 0", "change fd00:42::/64 1450")
	pod.isNamed = true
	pod.expect(t, pod.toCilium(mtus, false))
	pod.expect(t, pod.toCilium(mtus, true), "add fd00:42::1/128 0", "remove fd00:42::/64 0")
	pod.expect(t, pod.toCilium(mtus, true))
	pod.expect(t, pod.toTrial(family, 1450), "add fd00:42::/64 1450", "remove fd00:42::1/128 0")
	pod.expect(t, pod.toFlannel(family, 1450, 1400), "change ::/0 0", "change fd00:42::/64 0", "add fd00:42::/56 0")
	pod.expect(t, pod.toFlannel(family, 1450, 1400))
}

func TestAPodWithRoutesOrRulesOfItsOwnKeepsAll(t *testing.T) {
	withRule, withRoute := flannels(), flannels()
	withRule.rules++
	withRoute.routes = append(withRoute.routes, listed("2001:db8::/32", family.Router.AsSlice(), unix.RTPROT_BOOT, 5))
	for _, pod := range []view{withRule, withRoute} {
		pod.expect(t, pod.toCilium(mtus, true), "change ::/0 1450", "change fd00:42::/56 1450", "change fd00:42::/64 1450")
	}
}
