package handover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

const (
	// ciliumsPlugins is where containerd looks once K3s runs without flannel. Cilium's configuration names our plugin until its final values.
	ciliumsPlugins  = "/opt/cni/bin"
	ciliumsConflist = "/etc/cni/net.d/05-cilium.conflist"
	// dropIn outlasts those values: from 2.1 on, containerd adds the plugins in a network's folder to its configuration.
	dropIn = "/etc/cni/net.d/cbr0/cni-migrate.conf"

	// agentPatience limits one question. An agent that starts may accept it, and answer it only much later.
	agentPatience = 5 * time.Second
)

func plugInBehindCilium() error { return store.Link(pluginIn(ciliumsPlugins), current) }

func (node *Node) unplugBehindCilium() error {
	return errors.Join(store.Remove(node.state.Holder, node.state.HoldsUntil), unmuteAPIPort(), errs.InOrder(removeDropIn, func() error {
		return store.Remove(pluginIn(ciliumsPlugins), store.Fresh(pluginIn(ciliumsPlugins)))
	}))
}

func removeDropIn() error {
	folder := filepath.Dir(dropIn)
	if isThere, err := store.Exists(folder); !isThere {
		return err
	}
	if err := errors.Join(store.Remove(dropIn, store.Fresh(dropIn)), store.Sync(folder), reloadNetworks()); err != nil {
		return err
	}
	// It stays if it has files of others.
	return store.RemoveIfEmpty(folder)
}

func addDropIn() error {
	return errs.InOrder(
		plugInBehindCilium,
		func() error { return os.MkdirAll(filepath.Dir(dropIn), 0o700) },
		func() error { return store.Put(dropIn, `{"type":"cni-migrate","onlyWaits":true}`, 0o600) },
		reloadNetworks,
	)
}

// reloadNetworks makes containerd read the drop-in. It watches only the folder above.
func reloadNetworks() error {
	nudge := filepath.Join(filepath.Dir(ciliumsConflist), ".cni-migrate")
	return errors.Join(os.WriteFile(nudge, nil, 0o600), store.Remove(nudge))
}

// Hold releases the pods with these addresses, and answers which others wait.
// While it has nothing to report it waits, so that migrate need not ask every node all the time.
func (node *Node) Hold(request requests.Hold) (answer requests.HoldAnswer, err error) {
	if _, err := node.withKeeper(func() error { return node.state.Holding.During(func() error { return node.beginHold(request) }) }); err != nil {
		return answer, err
	}
	limit := time.Now().Add(time.Duration(request.WaitMs) * time.Millisecond)
	for isOver := false; ; time.Sleep(lookEvery) {
		err = node.state.Holding.During(func() error {
			latest, err := store.Text(node.state.Holder)
			if isOver = latest != strconv.Itoa(os.Getpid()); err != nil || isOver {
				return err
			}
			if answer, err = node.releaseHeld(request); err != nil {
				return err
			}
			if isOver = len(answer.Waiting) > 0 || answer.LongestWaitMs > 0 || time.Now().After(limit); !isOver {
				return nil
			}
			return store.Save(node.state.HoldsUntil, node.clock.NowMs()+request.ForMs)
		})
		if err != nil || isOver {
			return answer, err
		}
	}
}

func (node *Node) beginHold(request requests.Hold) error {
	forMs := 0
	if request.ForMs > 0 {
		forMs = request.WaitMs + request.ForMs
		isHolding, holdErr := store.Exists(node.state.HoldsUntil)
		hasDropIn, err := store.Exists(dropIn)
		if err := errors.Join(holdErr, err); err != nil {
			return err
		}
		if !isHolding || !hasDropIn {
			if err := addDropIn(); err != nil {
				return fmt.Errorf("adding our plugin to Cilium's network: %w", err)
			}
		}
	}
	return errors.Join(store.Save(node.state.Holder, os.Getpid()), store.Save(node.state.HoldsUntil, node.clock.NowMs()+forMs))
}

// releaseHeld releases the pods of the request, and lists the others. It needs the lock Holding.
// The longest wait is that of the pods that wait now, or have started since the last answer.
func (node *Node) releaseHeld(request requests.Hold) (answer requests.HoldAnswer, err error) {
	all, err := node.listHeld()
	if err != nil {
		return answer, err
	}
	for _, pod := range all {
		answer.LongestWaitMs = max(answer.LongestWaitMs, node.clock.NowMs()-pod.sinceMs)
		if !slices.Contains(request.Released, pod.address) {
			answer.Waiting = append(answer.Waiting, requests.HeldPod{Address: pod.address, Namespace: pod.namespace})
		} else if err := pod.release(); err != nil {
			return answer, err
		}
	}
	endedMs, err := store.Number(node.state.LongestWait)
	answer.LongestWaitMs = max(answer.LongestWaitMs, endedMs)
	return answer, errors.Join(err, store.Remove(node.state.LongestWait))
}

// Identify answers which identities this node's policies give the addresses.
func (node *Node) Identify(request requests.Identify) (requests.IdentifyAnswer, error) {
	answer, ended := requests.IdentifyAnswer{Identities: make([]int, len(request.Addresses))}, make(chan error, 1)
	go func() {
		var err error
		answer.IsBuilt, err = cilium.IsBuilt()
		for at := 0; answer.IsBuilt && err == nil && at < len(request.Addresses); at++ {
			answer.Identities[at], err = cilium.IdentityAt(request.Addresses[at])
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		return answer, err
	case <-time.After(agentPatience):
		return requests.IdentifyAnswer{Identities: make([]int, len(request.Addresses))}, nil
	}
}
