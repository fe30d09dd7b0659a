package pods

import (
	"crypto/sha512"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// Release gives the pod back to flannel, from any point of an adoption or a release. A pod that ends meanwhile is no failure.
func (pod Pod) Release(settings requests.Settings) error {
	link, err := kernel.FindLink(pod.Lxc())
	if err != nil {
		return err
	}
	if link != nil {
		if err := kernel.UnlessGone(pod.Lxc(), pod.giveBack(link, settings)); err != nil {
			return fmt.Errorf("%s can't be given back to flannel: %w", pod.Lxc(), err)
		}
		return pod.leaveCilium(link.Attrs().Index)
	}
	index := 0
	err = pod.tryInside(func(in inside) error {
		link, err := in.nodeEnd()
		if err == nil {
			index = link.Attrs().Index
		}
		return err
	})
	return errors.Join(err, pod.leaveCilium(index))
}

func (pod Pod) giveBack(link netlink.Link, settings requests.Settings) error {
	kernel.LetWatchersRead()
	name, mac := former(link)
	if name == "" {
		name = fmt.Sprintf("veth%.8s", pod.ID)
	}
	if err := pod.asFlannels(link, settings); err != nil {
		return err
	}
	if mac != nil {
		if err := setMAC(link, mac); err != nil {
			return err
		}
	}
	return pod.rename(link, name)
}

// leaveCilium removes the endpoint, and what Cilium has put on the interface with this index.
// It comes after the renaming: the agent sets the interface down, if it finds it by its name.
func (pod Pod) leaveCilium(index int) error {
	forgetErr := errs.Tolerate(cilium.ForgetEndpoint(pod.ID))
	link, err := kernel.FindLinkAt(index)
	if link == nil {
		return errors.Join(forgetErr, err)
	}
	name := link.Attrs().Name
	err = errs.InOrder(
		// Cilium's filter and the bypass go at once, with their queue. Until now the agent could attach its program again.
		func() error { return pod.restoreQueue(link) },
		func() error {
			// Only an interface that has had Cilium's name has an alias, or lacks the host's rp_filter.
			if formerName, _ := former(link); formerName != name && name != fmt.Sprintf("veth%.8s", pod.ID) {
				return nil
			}
			return errs.InOrder(
				func() error { return kernel.AsNewInterface(name) },
				func() error { return kernel.SetUp(link) },
				func() error { return errs.Wrap(netlink.LinkSetAlias(link, ""), "removing the alias of %s", name) },
			)
		},
	)
	return errors.Join(forgetErr, kernel.UnlessGone(name, err))
}

// restoreQueue gives the interface the queue that it had on flannel: none, or that of the CNI plugin "bandwidth".
// That one sends a pod's packets through an interface that limits them, which is still there.
func (pod Pod) restoreQueue(link netlink.Link) error {
	limiter, err := kernel.FindLink(fmt.Sprintf("bwp%x", sha512.Sum512([]byte("cbr0"+pod.ID)))[:15])
	if err != nil {
		return err
	}
	if limiter == nil {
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
	return errs.Wrap(err, "restoring its bandwidth limit")
}
