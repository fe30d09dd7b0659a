package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
)

// Resolve finds the interfaces of routes. It returns those that it can, also with an error: one is missing after a boot.
func Resolve(routes []requests.Route) (resolved []netlink.Route, err error) {
	indexes := map[string]int{}
	for _, route := range routes {
		index, isKnown := indexes[route.Device]
		if !isKnown && route.Device != "" {
			if link, lookErr := Link(route.Device); lookErr == nil {
				index = link.Attrs().Index
			} else {
				err = errors.Join(err, fmt.Errorf("no route through %s: %w", route.Device, lookErr))
			}
			indexes[route.Device] = index
		}
		if index == 0 && route.Device != "" {
			continue
		}
		one := netlink.Route{
			Dst: IPNet(route.To), LinkIndex: index, Gw: route.Via.AsSlice(), Src: route.Source.AsSlice(), MTU: route.MTU,
			Protocol: netlink.RouteProtocol(route.Protocol), Table: cmp.Or(route.Table, unix.RT_TABLE_MAIN),
		}
		if !route.Via.IsValid() && route.To.Addr().Is4() {
			one.Scope = netlink.SCOPE_LINK
		}
		if route.IsOnLink {
			one.Flags = unix.RTNH_F_ONLINK
		}
		resolved = append(resolved, one)
	}
	return resolved, err
}

// IgnoreUnready returns nil if routes have failed only because an interface is missing, is down or lacks its address, as after a boot.
func IgnoreUnready(err error) error {
	return errs.Ignore(err, unix.ENODEV, unix.ENETDOWN, unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EINVAL)
}

// Replace writes routes, and goes on after one that fails.
func Replace(routes []netlink.Route) error {
	socket, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("opening a socket for routes: %w", err)
	}
	defer socket.Close()
	return errs.Each(routes, func(route netlink.Route) error {
		return errs.Wrap(socket.RouteReplace(&route), "writing the route to %s", route.Dst)
	})
}

// Routes lists those of a family in a table.
func Routes(family, table int) ([]netlink.Route, error) {
	routes, err := Whole(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	})
	return routes, errs.Wrap(IgnoreUnsupported(err), "listing the routes of table %d", table)
}

// Rules lists the routing rules of a family. A kernel without IPv6 has none of that.
func Rules(family int) ([]netlink.Rule, error) {
	rules, err := Whole(func() ([]netlink.Rule, error) { return netlink.RuleList(family) })
	return rules, errs.Wrap(IgnoreUnsupported(err), "listing the routing rules")
}

// AddRule adds a routing rule, unless it is there.
func AddRule(rule *netlink.Rule) error {
	return errs.Wrap(errs.Ignore(netlink.RuleAdd(rule), unix.EEXIST), "adding the routing rule %d", rule.Priority)
}

// RemoveRule removes a routing rule, if it is there.
func RemoveRule(rule *netlink.Rule) error {
	return errs.Wrap(errs.Ignore(netlink.RuleDel(rule), unix.ENOENT), "removing the routing rule %d", rule.Priority)
}

type place struct {
	to              netip.Prefix
	table, protocol int
}

func placeOf(route netlink.Route) place {
	return place{Prefix(route.Dst), route.Table, int(route.Protocol)}
}

// present returns the node's routes that have the destination, table and protocol of one of these.
func present(routes []requests.Route) (map[place]netlink.Route, error) {
	wanted := map[place]bool{}
	for _, route := range routes {
		wanted[place{route.To, cmp.Or(route.Table, unix.RT_TABLE_MAIN), cmp.Or(route.Protocol, unix.RTPROT_BOOT)}] = true
	}
	found, err := Whole(func() (map[place]netlink.Route, error) {
		found := map[place]netlink.Route{}
		return found, netlink.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE, func(route netlink.Route) bool {
			if wanted[placeOf(route)] {
				found[placeOf(route)] = route
			}
			return true
		})
	})
	return found, errs.Wrap(err, "listing the routes")
}

// Route writes only the routes that differ: each change of one would wake the keeper again.
func Route(routes []requests.Route) error {
	found, err := present(routes)
	if err != nil {
		return err
	}
	wanted, err := Resolve(routes)
	var differing []netlink.Route
	for _, route := range wanted {
		now, isThere := found[placeOf(route)]
		isSameLink := route.LinkIndex == 0 || route.LinkIndex == now.LinkIndex
		if !isThere || !isSameLink || !now.Gw.Equal(route.Gw) || !now.Src.Equal(route.Src) || now.MTU != route.MTU {
			differing = append(differing, route)
		}
	}
	return errors.Join(err, Replace(differing))
}

// Unroute removes routes. It goes by destinations, not by the protocol's number alone: FRR has ours too.
func Unroute(routes []requests.Route) error {
	found, err := present(routes)
	return errors.Join(err, errs.Each(slices.Collect(maps.Values(found)), func(route netlink.Route) error {
		err := netlink.RouteDel(&netlink.Route{Dst: route.Dst, Table: route.Table, Protocol: route.Protocol, Scope: route.Scope})
		return errs.Wrap(errs.Ignore(err, unix.ESRCH), "removing the route to %s", route.Dst)
	}))
}

// RemoveRoutes removes routes as they were listed. One that has gone, as with its interface, is no failure.
func RemoveRoutes(routes []netlink.Route) error {
	return errs.Each(routes, func(route netlink.Route) error {
		route.Flags = 0
		return errs.Wrap(errs.Ignore(netlink.RouteDel(&route), unix.ESRCH, unix.ENODEV), "removing the route to %s from table %d", route.Dst, route.Table)
	})
}

// MTUTo returns the size of the largest packet that the node sends to an address in one piece.
func MTUTo(address netip.Addr) (int, error) {
	routes, err := netlink.RouteGet(address.AsSlice())
	if err != nil || len(routes) == 0 {
		return 0, errors.Join(fmt.Errorf("finding the route to %s", address), err)
	}
	if routes[0].MTU > 0 {
		return routes[0].MTU, nil
	}
	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return 0, fmt.Errorf("finding the interface of the route to %s: %w", address, err)
	}
	return link.Attrs().MTU, nil
}
