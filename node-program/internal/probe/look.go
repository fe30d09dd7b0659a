package probe

import (
	"bytes"
	"cmp"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
)

// WatchDrops lets the monitor's pipe keep what it prints.
func (Node) WatchDrops(order orders.WatchDrops) (nothing, error) {
	return hold(order, order.Token, order.ForMs, func() (_ nothing, end func() orders.ReadDropsAnswer, err error) {
		monitor, err := cilium.StartMonitor(true, "--type", "drop")
		if err != nil {
			return nothing{}, nil, err
		}
		var said []byte
		for until := after(3000); !bytes.Contains(said, []byte("Press Ctrl-C")); time.Sleep(20 * time.Millisecond) {
			if said = append(said, monitor.Read()...); time.Now().After(until) {
				monitor.Stop()
				return nothing{}, nil, errors.New("cilium-dbg monitor did not start")
			}
		}
		return nothing{}, func() orders.ReadDropsAnswer {
			return orders.ReadDropsAnswer{Said: string(append(said, monitor.Stop()...))}
		}, nil
	})
}

// ReadDrops ends the monitor.
func (Node) ReadDrops(order orders.ReadDrops) (orders.ReadDropsAnswer, error) {
	return release[orders.ReadDropsAnswer](order.Token)
}

var routeKinds = map[int]string{
	unix.RTN_UNICAST: "unicast", unix.RTN_LOCAL: "local", unix.RTN_BROADCAST: "broadcast", unix.RTN_ANYCAST: "anycast",
	unix.RTN_MULTICAST: "multicast", unix.RTN_BLACKHOLE: "blackhole", unix.RTN_UNREACHABLE: "unreachable", unix.RTN_PROHIBIT: "prohibit",
}

// AskRoutes leaves out a namespace that is gone.
func (Node) AskRoutes(order orders.AskRoutes) (answer orders.AskRoutesAnswer, _ error) {
	answer.Routes = slices.Concat(together(order.Targets, func(target orders.Target) (kinds []orders.RouteKind) {
		leave, err := enter(target.Netns)
		if err != nil {
			return nil
		}
		defer leave()
		for range order.Times {
			var errno unix.Errno
			kind := ""
			if routes, err := netlink.RouteGet(net.ParseIP(target.Address)); errors.As(err, &errno) {
				kind = unix.ErrnoName(errno)
			} else if len(routes) > 0 {
				kind = routeKinds[routes[0].Type]
			}
			kinds = append(kinds, orders.RouteKind{ID: target.ID, Kind: cmp.Or(kind, "other")})
		}
		return kinds
	})...)
	return answer, nil
}

// ReadAttachments sends nothing else of a pod: its annotations may be secret.
func (Node) ReadAttachments(order orders.ReadAttachments) (answer orders.ReadAttachmentsAnswer, _ error) {
	for _, pod := range pods.Since(after(-order.WithinMs)) {
		answer.Pods = append(answer.Pods, orders.Attachment{Name: pod.String(), IP: pod.Addresses[0], Netns: pod.Netns})
	}
	return answer, nil
}
