package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/orders"
)

// Resolve finds the interfaces of routes. It returns those that it can, also with an error: one is missing after a boot.
func Resolve(routes []orders.Route) (resolved []netlink.Route, err error) {
	indexes := map[string]int{}
	for _, route := range routes {
		index, isKnown := indexes[route.Device]
		if !isKnown && route.Device != "" {
			if link, missing := Link(route.Device); missing == nil {
				index = link.Attrs().Index
			} else {
				err = errors.Join(err, fmt.Errorf("no route through %w", missing))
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

// Replace goes on after a route that fails, and returns the first error.
func Replace(routes []netlink.Route) (first error) {
	socket, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer socket.Close()
	for _, route := range routes {
		if err := socket.RouteReplace(&route); err != nil && first == nil {
			first = fmt.Errorf("the route to %s: %w", route.Dst, err)
		}
	}
	return first
}

type place struct {
	to              netip.Prefix
	table, protocol int
}

func placeOf(route netlink.Route) place {
	return place{Prefix(route.Dst), route.Table, int(route.Protocol)}
}

// present returns the node's routes that have the destination, table and protocol of one of these.
func present(routes []orders.Route) (map[place]netlink.Route, error) {
	wanted := map[place]bool{}
	for _, route := range routes {
		wanted[place{route.To, cmp.Or(route.Table, unix.RT_TABLE_MAIN), cmp.Or(route.Protocol, unix.RTPROT_BOOT)}] = true
	}
	return Whole(func() (map[place]netlink.Route, error) {
		found := map[place]netlink.Route{}
		return found, netlink.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE, func(route netlink.Route) bool {
			if wanted[placeOf(route)] {
				found[placeOf(route)] = route
			}
			return true
		})
	})
}

// Route writes only the routes that differ: each change of one would wake the keeper again.
func Route(routes []orders.Route) error {
	found, err := present(routes)
	if err != nil {
		return err
	}
	wanted, missing := Resolve(routes)
	var differing []netlink.Route
	for _, route := range wanted {
		now, isThere := found[placeOf(route)]
		isSameLink := route.LinkIndex == 0 || route.LinkIndex == now.LinkIndex
		if !isThere || !isSameLink || !now.Gw.Equal(route.Gw) || !now.Src.Equal(route.Src) || now.MTU != route.MTU {
			differing = append(differing, route)
		}
	}
	return errors.Join(missing, Replace(differing))
}

// Unroute goes by destinations, not by the protocol's number alone: FRR has ours too.
func Unroute(routes []orders.Route) error {
	found, err := present(routes)
	for _, route := range found {
		gone := netlink.RouteDel(&netlink.Route{Dst: route.Dst, Table: route.Table, Protocol: route.Protocol, Scope: route.Scope})
		err = errors.Join(err, Ignore(gone, unix.ESRCH))
	}
	return err
}
