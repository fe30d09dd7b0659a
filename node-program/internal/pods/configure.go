package pods

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// altname marks the interfaces whose MTU the agent updates, from 1.19.5 on.
const altname = "cilium_cni:eth0"

// views reads the pod's routes and rules. It reads all families before anything changes: a link's new MTU changes that of its IPv6 routes.
func (in inside) views(pod Pod) (views []view, err error) {
	for _, address := range pod.Addresses {
		family := kernel.FamilyOf(address)
		routes, routesErr := kernel.Whole(func() ([]netlink.Route, error) { return in.RouteList(nil, family) })
		rules, rulesErr := kernel.Whole(func() ([]netlink.Rule, error) { return in.RuleList(family) })
		if err := errors.Join(routesErr, rulesErr); err != nil {
			return nil, fmt.Errorf("listing its routes and rules: %w", err)
		}
		views = append(views, view{address, in.eth0.Attrs().Index, routes, len(rules), slices.Contains(in.eth0.Attrs().AltNames, altname)})
	}
	return views, nil
}

// apply makes the edits, and goes on after one that fails.
func (in inside) apply(edits []edit) error {
	return errs.Each(edits, func(one edit) error {
		do := map[verb]func(*netlink.Route) error{add: in.RouteAdd, change: in.RouteChange, remove: in.RouteDel}[one.verb]
		// The keeper and a request may work on one pod at once.
		return errs.Wrap(errs.Ignore(do(&one.route), unix.EEXIST, unix.ESRCH), "changing its route to %s", one.route.Dst)
	})
}

func (in inside) setMTU(mtu int) error {
	return errs.Wrap(in.LinkSetMTU(in.eth0, mtu), "setting the MTU of its eth0")
}

func setMTU(link netlink.Link, mtu int) error {
	return errs.Wrap(netlink.LinkSetMTU(link, mtu), "setting the MTU of %s", link.Attrs().Name)
}

// isCommitted tells whether the trial is over. After the move, the node has no files.
func isCommitted(state store.State) (bool, error) {
	if isMarked, err := store.Exists(state.Committed); isMarked || err != nil {
		return isMarked, err
	}
	hasKeeper, err := store.Exists(state.Settings)
	return !hasKeeper, err
}

// asCiliums gives the pod the MTUs and routes that Cilium's plugin would.
// flannel's veth is too small for Cilium, which drops what does not fit without telling the sender.
// The pod's end comes first, so that no packet is too large meanwhile.
func (pod Pod) asCiliums(state store.State, link netlink.Link, mtus cilium.MTUs) error {
	isCommitted, err := isCommitted(state)
	if err != nil {
		return err
	}
	err = pod.enter(func(in inside) error {
		views, err := in.views(pod)
		if err != nil {
			return err
		}
		first := views[0]
		steps := []func() error{func() error { return in.apply(first.toCilium(mtus, isCommitted)) }}
		if in.eth0.Attrs().MTU != mtus.Link {
			steps = append(steps, func() error { return in.setMTU(mtus.Link) })
		}
		for _, other := range views[1:] {
			steps = append(steps, func() error { return in.apply(other.toCilium(mtus, isCommitted)) })
		}
		if !first.isNamed {
			steps = append(steps, func() error {
				return errs.Wrap(errs.Ignore(in.LinkAddAltName(in.eth0, altname), unix.EEXIST), "giving its eth0 Cilium's altname")
			})
		}
		return errs.InOrder(steps...)
	})
	if err != nil || link.Attrs().MTU == mtus.Link {
		return err
	}
	kernel.LetWatchersRead()
	return setMTU(link, mtus.Link)
}

// tunnelOverheads has the bytes that each of flannel's tunnels takes of the node's MTU.
var tunnelOverheads = map[string]int{"flannel.1": 50, "flannel-wg": 80}

// asFlannels gives the pod the MTU and routes that flannel's plugin would.
func (pod Pod) asFlannels(link netlink.Link, settings requests.Settings) error {
	mtu := settings.FlannelMTU
	tunnel, err := kernel.FindLink(cmp.Or(settings.FlannelLink, "-"))
	if err != nil {
		return err
	}
	if tunnel != nil {
		mtu = tunnel.Attrs().MTU
	}
	if err := setMTU(link, mtu); err != nil {
		return err
	}
	// An agent with its final values finds flannel's interface when that comes back, and takes its MTU for the node's.
	shrunkMTU := settings.CiliumMTU - tunnelOverheads[settings.FlannelLink]
	return pod.tryInside(func(in inside) error {
		views, err := in.views(pod)
		err = errors.Join(err, in.setMTU(mtu))
		if slices.Contains(in.eth0.Attrs().AltNames, altname) {
			err = errors.Join(err, errs.Wrap(in.LinkDelAltName(in.eth0, altname), "taking Cilium's altname from its eth0"))
		}
		for _, one := range views {
			err = errors.Join(err, in.apply(one.toFlannel(settings.FamilyOf(one.address), settings.CiliumMTU, shrunkMTU)))
		}
		// After a commit they have the MAC address of a bridge that is gone, and of this interface.
		return errors.Join(err, in.forgetLearnt())
	})
}

// movedEnd returns the node's end of the veth if flannel started the pod and it is adopted, or else nil.
func (pod Pod) movedEnd() (netlink.Link, error) {
	link, err := kernel.FindLink(pod.Lxc())
	if link == nil || link.Attrs().Alias == "" {
		return nil, err
	}
	return link, nil
}

// RepairAll gives the moved pods Cilium's MTUs and routes. A pod that ends meanwhile is no failure.
func RepairAll(state store.State) error {
	mtus, err := cilium.ReadMTUs()
	if err != nil {
		return err
	}
	return Each(func(pod Pod) error {
		link, err := pod.movedEnd()
		if link == nil {
			return err
		}
		return kernel.UnlessGone(pod.Lxc(), pod.asCiliums(state, link, mtus))
	})
}

// Moved lists the moved pods, by whether RepairAll would leave them as they are.
func Moved(state store.State) (like, unlike []string, err error) {
	mtus, mtusErr := cilium.ReadMTUs()
	isCommitted, commitErr := isCommitted(state)
	running, listErr := List()
	if err := errors.Join(mtusErr, commitErr, listErr); err != nil {
		return nil, nil, err
	}
	err = errs.Each(running, func(pod Pod) error {
		link, err := pod.movedEnd()
		if link == nil {
			return err
		}
		isLike := false
		err = pod.tryInside(func(in inside) error {
			views, err := in.views(pod)
			isLike = err == nil && link.Attrs().MTU == mtus.Link && in.eth0.Attrs().MTU == mtus.Link &&
				!slices.ContainsFunc(views, func(one view) bool { return !one.isNamed || len(one.toCilium(mtus, isCommitted)) > 0 })
			return err
		})
		if isLike {
			like = append(like, pod.String())
			return err
		}
		// It may have ended meanwhile.
		link, lookErr := pod.movedEnd()
		if link != nil {
			unlike = append(unlike, pod.String())
		}
		return errors.Join(err, lookErr)
	})
	return like, unlike, err
}

// AsIfCiliumStarted gives a pod that has just been adopted the single addresses and the routes of one that starts after the commit.
// It is too late once its containers run: their programs have read the subnet, and a masquerading pod would lose its connections.
func (pod Pod) AsIfCiliumStarted(mtus cilium.MTUs) error {
	return pod.enter(func(in inside) error {
		views, err := in.views(pod)
		return errors.Join(err, errs.Each(views, func(one view) error {
			return errs.InOrder(func() error { return in.apply(one.toCilium(mtus, true)) }, func() error { return in.dropSubnet(one.address) })
		}))
	})
}

// dropSubnet makes an address a single one, and keeps the routes.
func (in inside) dropSubnet(address netip.Addr) error {
	all, err := kernel.Whole(func() ([]netlink.Addr, error) { return in.AddrList(in.eth0, kernel.FamilyOf(address)) })
	at := slices.IndexFunc(all, func(one netlink.Addr) bool {
		return kernel.Addr(one.IP) == address && !kernel.Prefix(one.IPNet).IsSingleIP()
	})
	if at >= 0 {
		single := &netlink.Addr{IPNet: kernel.IPNet(kernel.Host(address))}
		// An interface loses its IPv4 routes with its last address, and can have an IPv6 address only once.
		steps := []func() error{func() error { return in.AddrAdd(in.eth0, single) }, func() error { return in.AddrDel(in.eth0, &all[at]) }}
		if address.Is6() {
			single.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
			slices.Reverse(steps)
		}
		err = errs.InOrder(steps...)
	}
	return errs.Wrap(err, "taking the subnet from its address %s", address)
}

// RestoreSubnets gives the moved pods the route to their node's other pods, which the commit or AsIfCiliumStarted has taken. It needs no agent.
func RestoreSubnets(settings requests.Settings) error {
	return Each(func(pod Pod) error {
		if link, err := pod.movedEnd(); link == nil {
			return err
		}
		return pod.tryInside(func(in inside) error {
			views, err := in.views(pod)
			for _, one := range views {
				err = errors.Join(err, in.apply(one.toTrial(settings.FamilyOf(one.address), settings.CiliumMTU)))
			}
			return err
		})
	})
}
