package handover

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Boot makes the node's interfaces and rules. It comes before the keeper, and at a boot before K3s.
func (node *Node) Boot() error {
	// The uplink may come later. The keeper reports what lasts.
	errs.Warn(node.raiseFence())
	supportFlannel := func() error {
		isCommitted, err := store.Exists(node.state.Committed)
		if isCommitted {
			errs.Warn(muteAPIPort())
		}
		if isCommitted || err != nil {
			return err
		}
		return errors.Join(node.makeBridge(), node.shareFlannelAddress())
	}
	if _, err := node.withKeeper(node.makeRouter, node.addRules, supportFlannel); err != nil {
		return err
	}
	// flannel's interface does come later.
	errs.Warn(kernel.IgnoreUnready(node.state.Switching.During(node.converge)))
	return nil
}

// bell wakes a loop. Rings that come before it wakes count as one.
type bell chan struct{}

func (b bell) ring() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// Keep follows the cluster, ends a lease that nobody renews, and repairs what others take away.
// It sleeps until something changes, and ends only if it can't hear of changes any more.
func (node *Node) Keep() error {
	changed, told, decided, noted, deaf := make(bell, 1), make(bell, 1), make(bell, 1), make(bell, 1), make(chan error, 3)
	committed := make(bell, 1)
	failed := func(err error) { deaf <- err }
	if err := errors.Join(kernel.WatchNetwork(changed.ring, failed), node.watchFiles(changed, told, decided, noted, committed, failed)); err != nil {
		return err
	}
	// A kernel may lack nftables. Then the keeper polls its rules.
	hearsRules := kernel.WatchNftables(changed.ring, failed) == nil
	cluster := node.follow(told, changed)
	go node.repairAdopted()
	go taintJoiners(decided)
	go node.followKubeRouter(noted)
	go node.dropAddressAtRestart(committed)

	last := node.readLastError()
	for wasOnFlannel := false; ; {
		beganMs := node.clock.NowMs()
		network, isPolled, repairErr := node.repair(hearsRules)
		if network == requests.Flannel && !wasOnFlannel {
			go node.restoreSubnets()
		}
		wasOnFlannel = network == requests.Flannel
		standing, standingErr := node.state.Standing()
		isKnown, clusterErr := cluster.problem()
		err := cmp.Or(repairErr, standingErr, clusterErr)
		// The keeper before this one may have noted an error of the API that goes on.
		if err != nil || isKnown {
			errs.Warn(last.note(err, node.clock.NowMs()))
		}
		next := time.Duration(math.MaxInt64)
		if err != nil || isPolled {
			// It leaves a slow node time for its pods.
			next = min(max(-3*node.clock.Until(beganMs), time.Second), 3*time.Second)
		}
		if turnMs := standing.TurnMs(); turnMs > beganMs {
			next = min(next, node.clock.Until(turnMs))
		}
		select {
		case <-changed:
		case <-time.After(next):
		case err := <-deaf:
			return err
		}
	}
}

// repair is one round of the keeper. It goes on after a part that fails. isPolled: no notification would tell that a rule is gone.
func (node *Node) repair(hearsRules bool) (network requests.Network, isPolled bool, err error) {
	err = node.state.Switching.During(node.converge)
	network, networkErr := node.state.Network()
	if network == requests.Flannel {
		err = errors.Join(err, pods.KeepLinksUp())
	} else {
		// A firewall's reload removes them. Where the kernel does not show a rule, or can't be asked, iptables decides.
		isShown := func(isThere bool, err error) bool { return isThere && err == nil }
		for _, rule := range node.rules() {
			if hearsRules && isShown(rule.InNftables()) {
				continue
			}
			isPolled = true
			if !isShown(rule.InLegacy()) {
				err = errors.Join(err, rule.Ensure())
			}
		}
	}
	pollsWayBack, wayBackErr := node.keepWayBackRules(hearsRules)
	return network, isPolled || pollsWayBack, errors.Join(err, networkErr, wayBackErr, node.keepStrict(network), looseBridge.Set(), node.raiseFence())
}

// watchFiles rings when the node's files change. Requests and the CNI plugin are other processes, and speak through those.
// told: the API must be asked again. noted: a pod may be unprotected.
func (node *Node) watchFiles(changed, told, decided, noted, committed bell, failed func(error)) error {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return fmt.Errorf("watching the node's files: %w", err)
	}
	go func() {
		for {
			select {
			case event := <-watcher.Events:
				if event.Name == node.state.Decision {
					decided.ring()
				}
				if event.Name == node.state.Committed {
					committed.ring()
				}
				if strings.HasPrefix(event.Name, node.state.Unprotected) || event.Name == node.state.Closing || event.Name == node.state.Committed {
					noted.ring()
				}
				switch {
				case event.Name == node.state.Proposal || event.Name == node.state.Decision || event.Name == node.state.Committed:
					told.ring()
					changed.ring()
				case event.Name == node.state.Carrier || event.Name == node.state.Ahead || filepath.Dir(event.Name) == node.state.Folder:
					changed.ring()
				}
			case err := <-watcher.Errors:
				failed(fmt.Errorf("watching the node's files: %w", err))
				return
			}
		}
	}()
	return errs.Wrap(errors.Join(watcher.Add(node.state.Live), watcher.Add(node.state.Folder)), "watching the node's files")
}

// repairAdopted repairs the pods once the agent answers: an earlier release may have adopted them.
// verify names a pod for which it fails.
func (node *Node) repairAdopted() {
	for ; ; time.Sleep(5 * time.Second) {
		isAdopting, err := store.Exists(node.state.Conflist)
		if errs.Warn(err); !isAdopting && err == nil {
			return
		}
		if _, err := cilium.ReadMTUs(); err == nil {
			break
		}
	}
	errs.Warn(node.whileAdopting(func() error { return pods.RepairAll(node.state) }))
}

// whileAdopting works on the pods unless a rollback has begun to release them. That waits for the work, as for a pod that starts.
func (node *Node) whileAdopting(work func() error) error {
	return node.state.Starting.During(func() error {
		if isAdopting, err := store.Exists(node.state.Conflist); !isAdopting {
			return err
		}
		return work()
	})
}
