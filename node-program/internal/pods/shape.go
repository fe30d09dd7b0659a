package pods

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// From 1.19.5 on, the agent updates the MTU only of interfaces with this name.
const altname = "cilium_cni:eth0"

// views reads all families before anything changes: a link's new MTU changes that of its IPv6 routes.
func (in inside) views(pod Pod) (views []view, err error) {
	for _, address := range pod.Addresses {
		family := kernel.FamilyOf(address)
		routes, unread := kernel.Whole(func() ([]netlink.Route, error) { return in.RouteList(nil, family) })
		rules, noRules := kernel.Whole(func() ([]netlink.Rule, error) { return in.RuleList(family) })
		if err := errors.Join(unread, noRules); err != nil {
			return nil, err
		}
		views = append(views, view{address, in.eth0.Attrs().Index, routes, len(rules), slices.Contains(in.eth0.Attrs().AltNames, altname)})
	}
	return views, nil
}

// apply goes on after an edit that fails.
func (in inside) apply(edits []edit) (first error) {
	for _, one := range edits {
		do := map[verb]func(*netlink.Route) error{add: in.RouteAdd, change: in.RouteChange, remove: in.RouteDel}[one.verb]
		// The keeper and an order may work on one pod at once.
		if err := kernel.Ignore(do(&one.route), unix.EEXIST, unix.ESRCH); err != nil && first == nil {
			first = fmt.Errorf("its route to %s: %w", one.route.Dst, err)
		}
	}
	return first
}

func isCommitted() bool { return store.Exists(store.Committed) || !store.Exists(store.Settings) }

// flannel's veth is too small for Cilium, which drops what does not fit without telling the sender.
// The pod's end comes first, so that no packet is too large meanwhile.
func (pod Pod) asCiliums(link netlink.Link, mtus cilium.MTUs) error {
	isCommitted := isCommitted()
	err := pod.enter(func(in inside) error {
		views, err := in.views(pod)
		if err != nil {
			return err
		}
		first := views[0]
		steps := []func() error{func() error { return in.apply(first.toCilium(mtus, isCommitted)) }}
		if in.eth0.Attrs().MTU != mtus.Link {
			steps = append(steps, func() error { return in.LinkSetMTU(in.eth0, mtus.Link) })
		}
		for _, other := range views[1:] {
			steps = append(steps, func() error { return in.apply(other.toCilium(mtus, isCommitted)) })
		}
		if !first.isNamed {
			steps = append(steps, func() error { return kernel.Ignore(in.LinkAddAltName(in.eth0, altname), unix.EEXIST) })
		}
		return kernel.InOrder(steps...)
	})
	if err != nil || link.Attrs().MTU == mtus.Link {
		return err
	}
	kernel.LetWatchersRead()
	return netlink.LinkSetMTU(link, mtus.Link)
}

// What a pod has done to its own end can't keep the rollback from ending.
func (pod Pod) asFlannels(link netlink.Link, settings orders.Settings) error {
	mtu := settings.FlannelMTU
	if tunnel, err := netlink.LinkByName(cmp.Or(settings.FlannelLink, "-")); err == nil {
		mtu = tunnel.Attrs().MTU
	}
	if err := netlink.LinkSetMTU(link, mtu); err != nil {
		return err
	}
	_ = pod.enter(func(in inside) error {
		views, err := in.views(pod)
		err = errors.Join(err, in.LinkSetMTU(in.eth0, mtu))
		if slices.Contains(in.eth0.Attrs().AltNames, altname) {
			err = errors.Join(err, in.LinkDelAltName(in.eth0, altname))
		}
		for _, one := range views {
			err = errors.Join(err, in.apply(one.toFlannel(settings.FamilyOf(one.address), settings.CiliumMTU)))
		}
		// After a commit they have the MAC address of a bridge that is gone, and of this interface.
		in.forgetNeighbours(^(netlink.NUD_PERMANENT | netlink.NUD_NOARP))
		return err
	})
	return nil
}

// movedEnd is nil unless flannel started the pod, and it is adopted.
func (pod Pod) movedEnd() netlink.Link {
	if link, err := netlink.LinkByName(pod.Lxc()); err == nil && link.Attrs().Alias != "" {
		return link
	}
	return nil
}

// MendAll gives the moved pods Cilium's MTUs and routes. A pod that ends meanwhile is no failure.
func MendAll() error {
	mtus, err := cilium.ReadMTUs()
	if err != nil {
		return err
	}
	return Each(func(pod Pod) error {
		if link := pod.movedEnd(); link != nil {
			if err := pod.asCiliums(link, mtus); pod.movedEnd() != nil {
				return err
			}
		}
		return nil
	})
}

// Moved lists the moved pods, by whether MendAll would leave them as they are.
func Moved() (like, unlike []string, err error) {
	mtus, err := cilium.ReadMTUs()
	if err != nil {
		return nil, nil, err
	}
	for _, pod := range List() {
		link := pod.movedEnd()
		if link == nil {
			continue
		}
		isLike := false
		_ = pod.enter(func(in inside) error {
			views, err := in.views(pod)
			isLike = err == nil && link.Attrs().MTU == mtus.Link && in.eth0.Attrs().MTU == mtus.Link &&
				!slices.ContainsFunc(views, func(one view) bool { return !one.isNamed || len(one.toCilium(mtus, isCommitted())) > 0 })
			return nil
		})
		// It may have ended meanwhile.
		if isLike {
			like = append(like, pod.String())
		} else if pod.movedEnd() != nil {
			unlike = append(unlike, pod.String())
		}
	}
	return like, unlike, nil
}

// BackToTrial undoes the commit for one pod. It needs no agent.
// The bridge was deleted since, and Cilium's plugin has started pods without it.
func (pod Pod) BackToTrial(settings orders.Settings) error {
	if link, err := netlink.LinkByName(pod.Lxc()); err == nil && link.Attrs().MasterIndex == 0 {
		kernel.LetWatchersRead()
		if err := joinBridge(link); err != nil && kernel.Has(pod.Lxc()) {
			return fmt.Errorf("%s can't join %s: %w", pod.Lxc(), Bridge, err)
		}
	}
	if pod.movedEnd() != nil {
		// As in asFlannels.
		_ = pod.enter(func(in inside) error {
			views, err := in.views(pod)
			for _, one := range views {
				err = errors.Join(err, in.apply(one.toTrial(settings.FamilyOf(one.address), settings.CiliumMTU)))
			}
			return err
		})
	}
	return nil
}
