package pods

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// Pure: which changes make a pod's routes as Cilium or flannel would have made them (docs/after-the-move.md#moved-pods).

type verb int

const (
	add verb = iota
	change
	remove
)

type edit struct {
	verb  verb
	route netlink.Route
}

type kind int

const (
	// own is any route that neither network makes.
	own kind = iota
	toGateway
	byDefault
	toRange
	toSubnet
)

// view is what a pod has of one family.
type view struct {
	address netip.Addr
	eth0    int
	routes  []netlink.Route
	rules   int
	// isNamed: eth0 has Cilium's altname.
	isNamed bool
}

func (v view) plainRoute(to netip.Prefix, via netip.Addr) netlink.Route {
	route := netlink.Route{Dst: kernel.IPNet(to), Gw: via.AsSlice(), LinkIndex: v.eth0, Protocol: unix.RTPROT_BOOT}
	if v.address.Is6() {
		route.Priority = 1024
	} else if !via.IsValid() {
		route.Scope = netlink.SCOPE_LINK
	}
	return route
}

func (v view) subnetRoute(to netip.Prefix, source netip.Addr) netlink.Route {
	route := v.plainRoute(to, netip.Addr{})
	route.Protocol = unix.RTPROT_KERNEL
	if v.address.Is6() {
		route.Priority = 256
	} else {
		route.Src = source.AsSlice()
	}
	return route
}

// kindOf returns a route's kind, and the route as it is written, with its MTU.
func (v view) kindOf(route netlink.Route) (kind, netlink.Route) {
	to, via := kernel.Prefix(route.Dst), kernel.Addr(route.Gw)
	found, model := toRange, v.plainRoute(to, via)
	switch {
	case route.Type != unix.RTN_UNICAST || to.IsSingleIP() && via.IsValid():
		return own, route
	case to.IsSingleIP():
		found = toGateway
	case !via.IsValid():
		found, model = toSubnet, v.subnetRoute(to, kernel.Addr(route.Src))
	case to.Bits() == 0:
		found = byDefault
	}
	model.MTU = route.MTU
	route.Dst, route.Gw, route.Src = model.Dst, model.Gw, kernel.Addr(route.Src).AsSlice()
	route.Family, route.Table, route.Type, route.Flags = 0, 0, 0, route.Flags&^unix.RTNH_F_LINKDOWN
	if !reflect.DeepEqual(route, model) {
		return own, route
	}
	return found, model
}

func (v view) byKind() map[kind][]netlink.Route {
	all := map[kind][]netlink.Route{}
	for _, route := range v.routes {
		if to := kernel.Prefix(route.Dst).Addr(); to.Is4() || !to.IsLinkLocalUnicast() {
			found, written := v.kindOf(route)
			all[found] = append(all[found], written)
		}
	}
	return all
}

func goesTo(routes []netlink.Route, to netip.Prefix) bool {
	return slices.ContainsFunc(routes, func(route netlink.Route) bool { return kernel.Prefix(route.Dst) == to })
}

func withMTU(route netlink.Route, mtu int) netlink.Route {
	route.MTU = mtu
	return route
}

// isPlain tells whether the pod has no routes or rules of its own, as for a VPN. Those may depend on flannel's routes.
// The altname comes last: a route to a range that is there afterwards is the pod's own.
func (v view) isPlain(all map[kind][]netlink.Route) bool {
	usualRules, usualRanges := 3, 1
	if v.address.Is6() {
		usualRules = 2
	}
	if v.isNamed {
		usualRanges = 0
	}
	if len(all[byDefault]) == 0 || len(all[own]) > 0 || v.rules != usualRules || len(all[toSubnet]) > 1 || len(all[toRange]) > usualRanges {
		return false
	}
	// flannel gives no route an MTU.
	if !v.isNamed && slices.ContainsFunc(slices.Concat(all[toSubnet], all[toRange]), func(route netlink.Route) bool { return route.MTU != 0 }) {
		return false
	}
	gateway := kernel.Host(kernel.Addr(all[byDefault][0].Gw))
	return len(all[toGateway]) == 0 || len(all[toGateway]) == 1 && goesTo(all[toGateway], gateway)
}

// toCilium returns the edits that make the routes as Cilium's.
// Cilium limits packets by the default route, and takes any that fit the node's interfaces. The agent keeps only that route's
// MTU up to date, so flannel's routes to the subnet and to the cluster go.
// The subnet's route stays until the commit. On flannel, the node would route between its pods without it, and its ICMP
// redirects would use up the rate that kube-router's refusals need.
func (v view) toCilium(mtus cilium.MTUs, isCommitted bool) (edits []edit) {
	all := v.byKind()
	isPlain := v.isPlain(all)
	if isPlain && isCommitted && len(all[toGateway]) == 0 {
		edits = append(edits, edit{add, v.plainRoute(kernel.Host(kernel.Addr(all[byDefault][0].Gw)), netip.Addr{})})
	}
	limit := func(routes []netlink.Route, mostMTU int, goes bool) {
		for _, route := range routes {
			if goes {
				edits = append(edits, edit{remove, withMTU(route, 0)})
			} else if route.MTU == 0 || route.MTU > mostMTU {
				edits = append(edits, edit{change, withMTU(route, mtus.Route)})
			}
		}
	}
	limit(all[byDefault], mtus.Route, false)
	limit(all[toRange], mtus.Route, isPlain)
	limit(all[toSubnet], mtus.Link, isPlain && isCommitted)
	return edits
}

// toTrial returns the edits that undo what the commit has changed.
func (v view) toTrial(family requests.Family, mtu int) []edit {
	gateway := kernel.Host(family.Router)
	if !goesTo(v.byKind()[toGateway], gateway) {
		return nil
	}
	return []edit{{add, withMTU(v.subnetRoute(family.Own, v.address), mtu)}, {remove, v.plainRoute(gateway, netip.Addr{})}}
}

// toFlannel returns the edits that make the routes as flannel's. It leaves an MTU that is less than Cilium's: the pod's owner has chosen it.
// shrunkMTU is Cilium's too.
func (v view) toFlannel(family requests.Family, ciliumMTU, shrunkMTU int) (edits []edit) {
	all := v.byKind()
	for _, route := range slices.Concat(all[byDefault], all[toRange], all[toSubnet]) {
		if route.MTU >= ciliumMTU || route.MTU == shrunkMTU {
			edits = append(edits, edit{change, withMTU(route, 0)})
		}
	}
	edits = append(edits, v.toTrial(family, 0)...)
	if !goesTo(all[toRange], family.Cluster) {
		edits = append(edits, edit{add, v.plainRoute(family.Cluster, family.Router)})
	}
	return edits
}
