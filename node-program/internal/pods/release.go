package pods

import (
	"crypto/sha512"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
)

// Release gives the pod back to flannel, from any point of an adoption or a release. A pod that ends meanwhile is no failure.
func (pod Pod) Release(settings orders.Settings) error {
	if link, err := netlink.LinkByName(pod.Lxc()); err == nil {
		if err := pod.giveBack(link, settings); err != nil && kernel.Has(pod.Lxc()) {
			return fmt.Errorf("%s can't be given back to flannel: %w", pod.Lxc(), err)
		}
		return pod.leaveCilium(link.Attrs().Index)
	}
	index := 0
	_ = pod.enter(func(in inside) error {
		link, err := in.nodeEnd()
		if err == nil {
			index = link.Attrs().Index
		}
		return err
	})
	return pod.leaveCilium(index)
}

func (pod Pod) giveBack(link netlink.Link, settings orders.Settings) error {
	kernel.LetWatchersRead()
	name, mac := former(link)
	if name == "" {
		name = fmt.Sprintf("veth%.8s", pod.ID)
	}
	if err := pod.asFlannels(link, settings); err != nil {
		return err
	}
	if mac != nil {
		if err := netlink.LinkSetHardwareAddr(link, mac); err != nil {
			return err
		}
	}
	return pod.rename(link, name)
}

// After the renaming: the agent sets the interface down, if it finds it by its name.
func (pod Pod) leaveCilium(index int) error {
	cilium.ForgetEndpoint(pod.ID)
	link, err := netlink.LinkByIndex(index)
	if err != nil {
		return nil
	}
	err = kernel.InOrder(
		// Cilium's filter and the bypass go at once, with their queue. Until now the agent could attach its program again.
		func() error { return pod.restoreQueue(link) },
		func() error {
			// Only an interface that has had Cilium's name has an alias, or lacks the host's rp_filter.
			if name, _ := former(link); name != link.Attrs().Name && link.Attrs().Name != fmt.Sprintf("veth%.8s", pod.ID) {
				return nil
			}
			return kernel.InOrder(
				func() error { return kernel.AsNewInterface(link.Attrs().Name) },
				func() error { return netlink.LinkSetUp(link) },
				func() error { return netlink.LinkSetAlias(link, "") },
			)
		},
	)
	if !kernel.Has(link.Attrs().Name) {
		return nil
	}
	return err
}

// The CNI plugin "bandwidth" sends a pod's packets through an interface that limits them, which is still there.
func (pod Pod) restoreQueue(link netlink.Link) error {
	limiter, err := netlink.LinkByName(fmt.Sprintf("bwp%x", sha512.Sum512([]byte("cbr0"+pod.ID)))[:15])
	if err != nil {
		if queue, err := kernel.QueueKind(link); queue != "clsact" {
			return err
		}
		return kernel.RemoveQueue(link)
	}
	queue := kernel.Queue(link, "ingress")
	err = errors.Join(kernel.RemoveQueue(link), netlink.QdiscAdd(queue), netlink.FilterAdd(&netlink.U32{
		FilterAttrs: netlink.FilterAttrs{LinkIndex: link.Attrs().Index, Parent: queue.Attrs().Handle, Priority: 1, Protocol: unix.ETH_P_ALL},
		ClassId:     netlink.MakeHandle(1, 1),
		Actions:     []netlink.Action{netlink.NewMirredAction(limiter.Attrs().Index)},
	}))
	if err != nil {
		return fmt.Errorf("its bandwidth limit can't be restored: %w", err)
	}
	return nil
}
