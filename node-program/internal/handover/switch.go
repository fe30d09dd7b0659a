package handover

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/lease"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

func sleepUntil(atMs int) {
	for left := store.Until(atMs); left > 0; left = store.Until(atMs) {
		kernel.Sleep(left)
	}
}

// Clock tells the node's uptime.
func (node *Node) Clock(nothing) (orders.ClockAnswer, error) {
	return orders.ClockAnswer{UptimeMs: store.UptimeMs()}, nil
}

// Measure tries what comes before a switch.
func (node *Node) Measure(order orders.Measure) (orders.MeasureAnswer, error) {
	beganMs := store.UptimeMs()
	entries := connections.Rehearse(node.settings, order.Network)
	nowMs := store.UptimeMs()
	// Twice as long, because this has changed nothing. An entry takes less than 0.1 ms.
	aheadMs := 250 + 2*(nowMs-beganMs) + entries/10
	return orders.MeasureAnswer{AheadMs: aheadMs, UptimeMs: nowMs, TookMs: nowMs - beganMs}, store.Save(store.Ahead, aheadMs)
}

// Propose switches the node for the time of a lease.
func (node *Node) Propose(order orders.Propose) (answer orders.ProposeAnswer, err error) {
	err = store.Switching.During(func() error {
		// The order may have waited for a stand-down.
		if !node.hasKeeper() || !store.Exists(store.Settings) {
			return errNoKeeper
		}
		standing := store.Standing()
		wanted, err := standing.Accept(order, store.UptimeMs())
		if err != nil {
			return err
		}
		if err := store.Propose(lease.Hold(wanted.To, wanted.AtMs, order.ForMs)); err != nil {
			return err
		}
		if wanted.To == orders.Flannel {
			// Without the API, a node that was told to go back stays there. A full disk must not keep it from going.
			warn(store.Decide(orders.Flannel))
		}
		// The moment suits the slowest node. Connections that open after a node has begun are not handed over.
		sleepUntil(wanted.AtMs - max(standing.AheadMs, 1000))
		answer.LateMs, err = node.switchTo(wanted)
		if wanted.To == orders.Flannel && store.Network() == orders.Flannel {
			// flannel's interface may be missing, as after a boot. The keeper adds its routes when it comes.
			warn(err)
			return nil
		}
		return err
	})
	return answer, err
}

// Renew prolongs a lease that has not run out.
func (node *Node) Renew(order orders.Renew) (nothing, error) {
	return nothing{}, store.Switching.During(func() error {
		if store.Network() != order.Network {
			return errors.New("the node has switched back by itself")
		}
		return store.Propose(lease.Hold(order.Network, store.UptimeMs(), order.ForMs))
	})
}

// warn is for what must not stop a switch. It goes to the run's log, or to the node's journal.
func warn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

// converge brings the node to the network that must carry it, and mends its routes. It needs store.Switching.
func (node *Node) converge() error {
	wanted := store.Standing().Wanted(store.UptimeMs())
	if wanted.To == store.Network() {
		routes, err := store.Routes(wanted.To)
		return errors.Join(err, kernel.Route(routes), connections.LowerShield(node.settings))
	}
	lateMs, err := node.switchTo(wanted)
	if store.Network() == wanted.To {
		fmt.Fprintf(os.Stderr, "switched to %s in %d ms\n", wanted.To, lateMs)
	}
	// A large conntrack table has taken much.
	debug.FreeOSMemory()
	return err
}

// switchTo does as much as it can, also after an error. lateMs: how long after the moment it had switched.
func (node *Node) switchTo(wanted lease.Switch) (lateMs int, err error) {
	listed, err := store.Routes(wanted.To)
	if err != nil {
		return 0, err
	}
	var plan connections.Plan
	// After a boot there are no connections.
	if before := store.Network(); before != "" && before != wanted.To {
		plan, err = connections.Prepare(node.settings, wanted.To, time.Now().Add(max(store.Until(wanted.ByMs), time.Second)))
		warn(err)
	}
	// No pod is added meanwhile: the plugin sets a new pod's filter under the same lock.
	ends, unlisted := pods.Ends()
	routes, missing := kernel.Resolve(listed)
	err = kernel.Urgently(func() error {
		if len(plan.LastMoment) > 0 {
			sleepUntil(wanted.AtMs - 20 - len(plan.LastMoment)/10)
			warn(connections.Apply(plan.LastMoment, time.Now().Add(max(store.Until(wanted.ByMs), time.Second))))
		}
		sleepUntil(wanted.AtMs)
		// So that the keeper finishes a switch that was cut short.
		unnoted := store.Save(store.Carrier, "switching")
		failed := flip(wanted.To, ends, routes)
		lateMs = store.UptimeMs() - wanted.AtMs
		// Their connections stall meanwhile.
		warn(connections.Apply(plan.After, time.Now().Add(5*time.Second)))
		return errors.Join(unnoted, failed)
	})
	if unlisted != nil {
		return lateMs, unlisted
	}
	return lateMs, errors.Join(missing, err, connections.LowerShield(node.settings), store.Save(store.Carrier, wanted.To))
}

// The interfaces stay on the bridge, which hands the node what Cilium passes up. So a switch changes no interface.
func flip(to orders.Network, ends []netlink.Link, routes []netlink.Route) (first error) {
	if to == orders.Cilium {
		for _, link := range ends {
			first = cmp.Or(first, pods.Bypass.Remove(link))
		}
		return errors.Join(first, kernel.Replace(routes))
	}
	unrouted := kernel.Replace(routes)
	for _, link := range ends {
		// The pod has ended, or has no queue yet and so no program of Cilium.
		first = cmp.Or(first, kernel.Ignore(pods.Bypass.Put(link), unix.ENODEV, unix.EINVAL))
	}
	return errors.Join(unrouted, first)
}
