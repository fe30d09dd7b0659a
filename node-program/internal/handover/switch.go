package handover

import (
	"cmp"
	"errors"
	"runtime/debug"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/lease"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

func (node *Node) sleepUntil(atMs int) {
	for left := node.clock.Until(atMs); left > 0; left = node.clock.Until(atMs) {
		kernel.Sleep(left)
	}
}

// Clock tells the node's uptime.
func (node *Node) Clock(nothing) (requests.ClockAnswer, error) {
	return requests.ClockAnswer{UptimeMs: node.clock.NowMs()}, nil
}

// Measure tries what comes before a switch, and notes how long that takes.
func (node *Node) Measure(request requests.Measure) (requests.MeasureAnswer, error) {
	beganMs := node.clock.NowMs()
	entries, err := connections.Rehearse(node.state, node.settings, request.Network)
	// The switch goes on without these connections too.
	errs.Warn(err)
	ends, err := pods.Ends()
	errs.Warn(err)
	nowMs := node.clock.NowMs()
	// Twice as long, because this has changed nothing. An entry takes less than 0.1 ms, and a pod's return to the bridge less than 3 ms.
	aheadMs := 250 + 2*(nowMs-beganMs) + entries/10 + 3*len(ends)
	err = node.state.Note(node.state.Ahead, aheadMs)
	if request.Network == requests.Flannel {
		err = errs.UnlessFull(err)
	}
	return requests.MeasureAnswer{AheadMs: aheadMs, UptimeMs: nowMs, TookMs: nowMs - beganMs}, err
}

// Propose switches the node for the time of a lease.
func (node *Node) Propose(request requests.Propose) (answer requests.ProposeAnswer, err error) {
	err = node.state.Switching.During(func() error {
		// The request may have waited for a stand-down.
		if isSetUp, err := store.Exists(node.state.Settings); !isSetUp || !node.hasKeeper() {
			return cmp.Or(err, errNoKeeper)
		}
		standing, err := node.state.Standing()
		if err != nil && request.Network == requests.Flannel {
			// The way back needs to know only that flannel is still there.
			errs.Warn(err)
			standing.IsCommitted, err = store.Exists(node.state.Committed)
		}
		if err != nil {
			return err
		}
		wanted, err := standing.Accept(request, node.clock.NowMs())
		if err != nil {
			return err
		}
		if wanted.To == requests.Cilium {
			if err := node.beStrict(); err != nil {
				return err
			}
		}
		if err := node.state.Propose(lease.Hold(wanted.To, wanted.AtMs, request.ForMs)); err != nil {
			return err
		}
		if wanted.To == requests.Flannel {
			// Without the API, a node that was told to go back stays there. A broken disk must not keep it from going.
			errs.Warn(node.state.Decide(requests.Flannel))
		}
		// The moment suits the slowest node. Connections that open after a node has begun are not handed over.
		node.sleepUntil(wanted.AtMs - max(standing.AheadMs, 1000))
		answer.LateMs, err = node.switchTo(wanted)
		if wanted.To == requests.Flannel && errors.As(err, new(unreadyError)) {
			// flannel's interface may be missing, as after a boot. The keeper adds its routes when it comes.
			errs.Warn(err)
			return nil
		}
		return err
	})
	return answer, err
}

// Renew prolongs a lease that has not run out.
func (node *Node) Renew(request requests.Renew) (nothing, error) {
	return nothing{}, node.state.Switching.During(func() error {
		if err := node.requireNetwork(request.Network, "the node has switched back by itself"); err != nil {
			return err
		}
		return node.state.Propose(lease.Hold(request.Network, node.clock.NowMs(), request.ForMs))
	})
}

// converge brings the node to the network that must carry it, and repairs its routes. It needs the lock Switching.
// While it can't read which network that is, it repairs the one that the node is on.
func (node *Node) converge() error {
	network, err := node.state.Network()
	if err != nil {
		return err
	}
	standing, err := node.state.Standing()
	wanted := standing.Wanted(node.clock.NowMs())
	if err != nil && network != requests.Flannel && network != requests.Cilium {
		return err
	}
	if err != nil || wanted.To == network {
		routes, routesErr := node.state.Routes(network)
		return errors.Join(err, routesErr, kernel.Route(routes), node.keepBypassed(network), connections.LowerShield(node.state, node.settings))
	}
	lateMs, err := node.switchTo(wanted)
	if err == nil || errors.As(err, new(unreadyError)) {
		logs.Info.Printf("switched to %s in %d ms", wanted.To, lateMs)
	}
	// Reading a large conntrack table takes much memory, which the keeper would hold for the whole trial.
	debug.FreeOSMemory()
	return err
}

// unreadyError is the error of a switch that is complete, but for routes whose interface is not ready.
type unreadyError struct{ error }

func (err unreadyError) Unwrap() error { return err.error }

// switching is one switch on its way through the three phases of switchTo.
type switching struct {
	lease.Switch
	plan   connections.Plan
	ends   []netlink.Link
	hooks  []hook
	routes []netlink.Route
	// The keeper repairs routes in each round, but filters only in a switch. So their errors are kept apart.
	filtersErr, routesErr error
}

// switchTo switches the node, and does as much as it can after an error. lateMs: how long after the moment it had switched.
// Connections that can't be handed over only get a warning: they are reset, and the node is on its new network all the same.
func (node *Node) switchTo(wanted lease.Switch) (lateMs int, err error) {
	one, err := node.prepareSwitch(wanted)
	if err != nil {
		return 0, err
	}
	noteErr := kernel.Urgently(func() (err error) {
		lateMs, err = node.switchAtMoment(one)
		return err
	})
	return lateMs, node.finishSwitch(one, noteErr)
}

// handOverBy returns when connections that are not handed over yet are given up.
func (node *Node) handOverBy(wanted lease.Switch) time.Time {
	return time.Now().Add(max(node.clock.Until(wanted.ByMs), time.Second))
}

// prepareSwitch does the slow work while the former network still carries the pods: it gets the pods' interfaces ready, hands over
// most connections, and looks up the routes. It fails only if it can't read which routes those are.
func (node *Node) prepareSwitch(wanted lease.Switch) (*switching, error) {
	listed, err := node.state.Routes(wanted.To)
	if err != nil {
		return nil, err
	}
	one := &switching{Switch: wanted}
	// No pod is added meanwhile: the plugin sets a new pod's filter under the same lock.
	one.ends, one.filtersErr = pods.Ends()
	if wanted.To == requests.Flannel && len(one.ends) > 0 {
		one.ends, err = node.fillBridge(one.ends)
		one.filtersErr = errors.Join(one.filtersErr, err)
	}
	if wanted.To == requests.Cilium {
		one.filtersErr = errors.Join(one.filtersErr, pods.LeaveFronts())
	}
	// After a boot there are no pods and no connections.
	if before, err := node.state.Network(); err != nil || before != "" && before != wanted.To {
		errs.Warn(err)
		if wanted.To == requests.Flannel {
			one.filtersErr = errors.Join(one.filtersErr, node.closeUnprotected())
		}
		one.plan, err = connections.Prepare(node.state, node.settings, wanted.To, node.handOverBy(wanted))
		errs.Warn(err)
	}
	if wasCommitted, err := store.Exists(node.state.Uncommitted); wasCommitted || err != nil {
		var hooksErr error
		one.hooks, hooksErr = node.hooksToFlip(wanted.To)
		one.filtersErr = errors.Join(one.filtersErr, err, hooksErr)
	}
	one.routes, one.routesErr = kernel.Resolve(listed)
	return one, nil
}

// hooksToFlip is for a node whose agent may have any values.
func (node *Node) hooksToFlip(to requests.Network) ([]hook, error) {
	if to == requests.Cilium {
		return node.bypassedHooks()
	}
	podsErr := pods.PutAllBehind()
	open, err := node.prepareHooks()
	return open, errors.Join(podsErr, err)
}

// switchAtMoment waits for the moment, flips the node, and hands over the connections that can't go earlier.
// Its error says that the node has flipped without the note "switching".
func (node *Node) switchAtMoment(one *switching) (lateMs int, err error) {
	if len(one.plan.LastMoment) > 0 {
		node.sleepUntil(one.AtMs - 20 - len(one.plan.LastMoment)/10)
		errs.Warn(connections.Apply(one.plan.LastMoment, node.handOverBy(one.Switch)))
	}
	node.sleepUntil(one.AtMs)
	// So that the keeper finishes a switch that was cut short.
	err = node.state.Note(node.state.Carrier, "switching")
	filtersErr, routesErr := one.flip()
	lateMs = node.clock.NowMs() - one.AtMs
	one.filtersErr, one.routesErr = errors.Join(one.filtersErr, filtersErr), errors.Join(one.routesErr, routesErr)
	// Their connections stall meanwhile.
	errs.Warn(connections.Apply(one.plan.After, time.Now().Add(5*time.Second)))
	return lateMs, err
}

// finishSwitch notes the new network, and returns what went wrong. Without all filters, the node is still switching.
func (node *Node) finishSwitch(one *switching, noteErr error) error {
	// The keeper's next round lowers a shield that stays, and reports it if it can't.
	errs.Warn(connections.LowerShield(node.state, node.settings))
	if one.filtersErr != nil {
		return errors.Join(one.routesErr, noteErr, one.filtersErr)
	}
	noteErr = errors.Join(noteErr, node.state.Note(node.state.Carrier, one.To))
	if one.To == requests.Cilium {
		noteErr = errors.Join(noteErr, node.openUnprotected())
	}
	if noteErr == nil && one.routesErr != nil && kernel.IgnoreUnready(one.routesErr) == nil {
		return unreadyError{one.routesErr}
	}
	return errors.Join(one.routesErr, noteErr)
}

// flip changes the filters and the routes. It changes no interface: both networks work for a pod on the bridge,
// which hands the node what Cilium passes up.
func (one *switching) flip() (filtersErr, routesErr error) {
	if one.To == requests.Cilium {
		filtersErr = errors.Join(errs.Each(one.hooks, hook.remove), errs.Each(one.ends, pods.Bypass.Remove))
		return filtersErr, kernel.Replace(one.routes)
	}
	routesErr = kernel.Replace(one.routes)
	return errors.Join(errs.Each(one.hooks, hook.put), errs.Each(one.ends, func(link netlink.Link) error {
		// The pod has ended, or has no queue yet and so no program of Cilium.
		return kernel.UnlessGone(link.Attrs().Name, errs.Ignore(pods.Bypass.Put(link), unix.ENODEV, unix.EINVAL))
	})), routesErr
}
