package handover

import (
	"errors"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
)

/*
 * With the trial's values, Cilium gets a pod's packets only where they leave the pod. With later values, it also has programs on the
 * node's devices, and takes flannel's interface for one. They hand a packet straight to its pod, so conntrack sees only the answer, and
 * kube-router drops that. They also masquerade, and serve NodePorts. So after a commit, a switch to flannel bypasses them too.
 * Source: Cilium 1.19.4 bpf/bpf_host.c, pkg/datapath/linux/devices_controller.go.
 */

// hook is one direction of an interface, apart from the one that pods.Bypass is for.
type hook struct {
	link   netlink.Link
	bypass kernel.Filter
	// hasProgram: a tc filter there has a program of Cilium.
	hasProgram, isBypassed bool
}

func (one hook) name() string { return one.link.Attrs().Name }

func (one hook) put() error {
	return kernel.UnlessGone(one.name(), one.bypass.Put(one.link))
}

// holdFront leaves out the hook with the fence, because the program in front accepts the tunnel's packets too.
func (one hook) holdFront() error {
	if !slices.Equal(one.bypass.Program, pods.Bypass.Program) {
		return nil
	}
	return pods.HoldFront(one.link, one.bypass.Parent)
}

func (one hook) remove() error { return one.bypass.Remove(one.link) }

func (node *Node) bypassAt(link netlink.Link, parent uint32) kernel.Filter {
	bypass := pods.Bypass
	bypass.Parent = parent
	// No packet gets from here to the fence.
	if fence := node.fence(); link.Attrs().Name == node.settings.Fence.Device && parent == fence.Parent {
		bypass.Program = node.withoutTunnel(uint32(netlink.TC_ACT_OK))
	}
	return bypass
}

// hooks lists those of all interfaces but Cilium's own.
func (node *Node) hooks() (all []hook, err error) {
	links, err := kernel.Links()
	for _, link := range links {
		if name := link.Attrs().Name; strings.HasPrefix(name, "cilium_") || name == "lxc_health" {
			continue
		}
		for _, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
			if pods.IsEnd(link) && parent == pods.Bypass.Parent {
				continue
			}
			filters, listErr := kernel.Filters(link, parent)
			bypass := node.bypassAt(link, parent)
			all = append(all, hook{link, bypass, slices.ContainsFunc(filters, pods.IsCiliums), slices.ContainsFunc(filters, bypass.Is)})
			err = errors.Join(err, listErr)
		}
	}
	return all, err
}

// bypassedHooks lists those that a switch to Cilium must open again.
func (node *Node) bypassedHooks() ([]hook, error) {
	all, err := node.hooks()
	return slices.DeleteFunc(all, func(one hook) bool { return !one.isBypassed }), err
}

// prepareHooks returns those that lack a bypass, and gets them ready for it. Cilium's programs go on working meanwhile.
// Beside other devices, flannel's interfaces get one even without a program. The keeper hears of a tcx program only because the
// agent then deletes our filter.
func (node *Node) prepareHooks() (open []hook, err error) {
	all, listErr := node.hooks()
	moveErr := errs.Each(all, func(one hook) error {
		_, err := pods.PutBehind(one.link, one.bypass.Parent)
		return err
	})
	all, err = node.hooks()
	hasDevices := slices.ContainsFunc(all, func(one hook) bool { return one.hasProgram && !pods.IsEnd(one.link) })
	open = slices.DeleteFunc(all, func(one hook) bool {
		isNeeded := one.hasProgram || hasDevices && strings.HasPrefix(one.name(), "flannel")
		return one.isBypassed || !isNeeded
	})
	return open, errors.Join(listErr, moveErr, err, errs.Each(open, func(one hook) error {
		return kernel.UnlessGone(one.name(), kernel.AddQueue(one.link))
	}))
}

// dropPodRoutes removes the route that an agent with endpointRoutes has for each pod. It would lead past the bridge.
func dropPodRoutes() error {
	ends, endsErr := pods.Ends()
	routes, err := kernel.Routes(netlink.FAMILY_ALL, unix.RT_TABLE_MAIN)
	return errors.Join(endsErr, err, kernel.RemoveRoutes(slices.DeleteFunc(routes, func(route netlink.Route) bool {
		isToPod := slices.ContainsFunc(ends, func(end netlink.Link) bool { return end.Attrs().Index == route.LinkIndex })
		return !isToPod || !kernel.Prefix(route.Dst).IsSingleIP()
	})))
}

// bypassHooks takes back what an agent has attached since the switch to flannel, and keeps what it attaches next from the packets.
func (node *Node) bypassHooks() error {
	open, err := node.prepareHooks()
	err = errors.Join(err, errs.Each(open, hook.put), dropPodRoutes())
	bypassed, listErr := node.bypassedHooks()
	return errors.Join(err, listErr, errs.Each(bypassed, hook.holdFront))
}

func (node *Node) openHooks() error {
	bypassed, err := node.bypassedHooks()
	return errors.Join(err, errs.Each(bypassed, hook.remove))
}
