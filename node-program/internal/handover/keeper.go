package handover

import (
	"cmp"
	"errors"
	"math"
	"path/filepath"
	"time"

	"github.com/fsnotify/fsnotify"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// Boot comes before the keeper, and at a boot before K3s.
func (node *Node) Boot() error {
	// The uplink may come later. The keeper reports what lasts.
	_ = node.raiseFence()
	steps := []func() error{node.makeRouter, node.addRules}
	if !store.Exists(store.Committed) {
		steps = append(steps, node.makeBridge)
	} else {
		warn(muteAPIPort())
	}
	if _, err := node.withKeeper(steps...); err != nil {
		return err
	}
	// flannel's interface does come later.
	_ = store.Switching.During(node.converge)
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

// Keep follows the cluster, ends a lease that nobody renews, and mends what others take away.
// It sleeps until something changes, and ends only if it can't hear of changes any more.
func (node *Node) Keep() error {
	changed, told, decided, deaf := make(bell, 1), make(bell, 1), make(bell, 1), make(chan error, 3)
	failed := func(err error) { deaf <- err }
	if err := errors.Join(kernel.WatchNetwork(changed.ring, failed), watchFiles(changed, told, decided, failed)); err != nil {
		return err
	}
	hearsRules := kernel.WatchNftables(changed.ring, failed) == nil
	cluster := follow(told, changed)
	go mendAdopted()
	go taintJoiners(decided)

	notes := readNotes()
	for {
		beganMs := store.UptimeMs()
		isPolled, unmended := node.mend(hearsRules)
		isKnown, unheard := cluster.problem()
		problem := cmp.Or(unmended, unheard)
		// The keeper before this one may have noted an error of the API that goes on.
		if problem != nil || isKnown {
			notes.note(problem)
		}
		next := time.Duration(math.MaxInt64)
		if problem != nil || isPolled {
			// It leaves a slow node time for its pods.
			next = min(max(-3*store.Until(beganMs), time.Second), 3*time.Second)
		}
		if turnMs := store.Standing().TurnMs(); turnMs > beganMs {
			next = min(next, store.Until(turnMs))
		}
		select {
		case <-changed:
		case <-time.After(next):
		case err := <-deaf:
			return err
		}
	}
}

// isPolled: no news would tell that a rule is gone.
func (node *Node) mend(hearsRules bool) (isPolled bool, err error) {
	err = store.Switching.During(node.converge)
	if store.Network() == orders.Flannel {
		err = errors.Join(err, pods.KeepLinksUp())
	} else {
		// A firewall's reload removes them.
		for _, rule := range node.rules() {
			if hearsRules && rule.InNftables() {
				continue
			}
			isPolled = true
			if !rule.InLegacy() {
				err = errors.Join(err, rule.Ensure())
			}
		}
	}
	return isPolled, errors.Join(err, looseBridge.Set(), node.raiseFence())
}

// Orders and the CNI plugin are other processes, and speak through files. told: the API must be asked again.
func watchFiles(changed, told, decided bell, failed func(error)) error {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return err
	}
	go func() {
		for {
			select {
			case event := <-watcher.Events:
				if event.Name == store.Decision {
					decided.ring()
				}
				switch {
				case event.Name == store.Proposal || event.Name == store.Decision || event.Name == store.Committed:
					told.ring()
					changed.ring()
				case event.Name == store.Carrier || event.Name == store.Ahead || filepath.Dir(event.Name) == store.Folder:
					changed.ring()
				}
			case err := <-watcher.Errors:
				failed(err)
				return
			}
		}
	}()
	return errors.Join(watcher.Add(store.Live), watcher.Add(store.Folder))
}

// An earlier release may have adopted the pods. A rollback waits for this, as for a pod that starts.
// verify names a pod for which it fails.
func mendAdopted() {
	for ; store.Exists(store.Conflist); time.Sleep(5 * time.Second) {
		if _, err := cilium.ReadMTUs(); err != nil {
			continue
		}
		warn(store.Starting.During(func() error {
			if !store.Exists(store.Conflist) {
				return nil
			}
			return pods.MendAll()
		}))
		return
	}
}
