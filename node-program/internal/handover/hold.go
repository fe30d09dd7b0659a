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
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

const (
	// Where containerd looks once K3s runs without flannel. Cilium's configuration names our plugin until its final values.
	ciliumsPlugins  = "/opt/cni/bin"
	ciliumsConflist = "/etc/cni/net.d/05-cilium.conflist"
	// From 2.1 on, containerd adds the plugins in a network's folder to its configuration. So ours outlasts those values.
	dropIn = "/etc/cni/net.d/cbr0/cni-migrate.conf"

	// holdsUntil has the uptime up to which pods wait for migrate to release them.
	holdsUntil = store.Live + "/holds-until"
	// holder has the process id of the latest order to hold. An earlier one that still waits then ends.
	holder = store.Live + "/holder"

	// An agent that starts may accept a request, and answer it only much later.
	agentPatience = 5 * time.Second
)

func plugInBehindCilium() error { return store.Link(pluginIn(ciliumsPlugins), current) }

func unplugBehindCilium() error {
	if err := errors.Join(store.Remove(holder, holdsUntil), unmuteAPIPort()); err != nil {
		return err
	}
	if folder := filepath.Dir(dropIn); store.Exists(folder) {
		if err := errors.Join(store.Remove(dropIn, store.Fresh(dropIn)), store.Sync(folder), reloadNetworks()); err != nil {
			return err
		}
		// It stays if it has files of others.
		_ = os.Remove(folder)
	}
	return store.Remove(pluginIn(ciliumsPlugins), store.Fresh(pluginIn(ciliumsPlugins)))
}

func addDropIn() error {
	return kernel.InOrder(
		plugInBehindCilium,
		func() error { return os.MkdirAll(filepath.Dir(dropIn), 0o700) },
		func() error { return store.Put(dropIn, `{"type":"cni-migrate","onlyWaits":true}`, 0o600) },
		reloadNetworks,
	)
}

// containerd watches only the folder above.
func reloadNetworks() error {
	nudge := filepath.Join(filepath.Dir(ciliumsConflist), ".cni-migrate")
	return errors.Join(os.WriteFile(nudge, nil, 0o600), store.Remove(nudge))
}

// Hold releases the pods with these addresses, and answers which others wait.
// While it has nothing to report it waits, so that migrate need not ask every node all the time.
func (node *Node) Hold(order orders.Hold) (answer orders.HoldAnswer, err error) {
	if _, err := node.withKeeper(func() error { return store.Holding.During(func() error { return beginHold(order) }) }); err != nil {
		return answer, err
	}
	limit := time.Now().Add(time.Duration(order.WaitMs) * time.Millisecond)
	for isOver := false; ; time.Sleep(lookEvery) {
		err = store.Holding.During(func() error {
			latest, err := readIfThere(holder)
			if isOver = latest != strconv.Itoa(os.Getpid()); err != nil || isOver {
				return err
			}
			if answer, err = releaseHeld(order); err != nil {
				return err
			}
			if isOver = len(answer.Waiting) > 0 || answer.LongestWaitMs > 0 || time.Now().After(limit); !isOver {
				return nil
			}
			return store.Save(holdsUntil, store.UptimeMs()+order.ForMs)
		})
		if err != nil || isOver {
			return answer, err
		}
	}
}

func beginHold(order orders.Hold) error {
	forMs := 0
	if order.ForMs > 0 {
		forMs = order.WaitMs + order.ForMs
		if !store.Exists(holdsUntil) || !store.Exists(dropIn) {
			if err := addDropIn(); err != nil {
				return fmt.Errorf("adding our plugin to Cilium's network: %w", err)
			}
		}
	}
	return errors.Join(store.Save(holder, os.Getpid()), store.Save(holdsUntil, store.UptimeMs()+forMs))
}

// releaseHeld needs store.Holding. The longest wait is that of the pods that wait now, or have started since the last answer.
func releaseHeld(order orders.Hold) (answer orders.HoldAnswer, err error) {
	all, err := listHeld()
	if err != nil {
		return answer, err
	}
	for _, pod := range all {
		answer.LongestWaitMs = max(answer.LongestWaitMs, store.UptimeMs()-pod.sinceMs)
		if !slices.Contains(order.Released, pod.address) {
			answer.Waiting = append(answer.Waiting, orders.HeldPod{Address: pod.address, Namespace: pod.namespace})
		} else if err := pod.release(); err != nil {
			return answer, err
		}
	}
	endedMs, err := readNumber(longestEnded)
	answer.LongestWaitMs = max(answer.LongestWaitMs, endedMs)
	return answer, errors.Join(err, store.Remove(longestEnded))
}

// Identify answers which identities this node's policies give the addresses.
func (node *Node) Identify(order orders.Identify) (orders.IdentifyAnswer, error) {
	answered := make(chan orders.IdentifyAnswer, 1)
	go func() {
		answer := orders.IdentifyAnswer{IsBuilt: cilium.IsBuilt(), Identities: make([]int, len(order.Addresses))}
		for at, address := range order.Addresses {
			if answer.IsBuilt {
				answer.Identities[at] = cilium.IdentityAt(address)
			}
		}
		answered <- answer
	}()
	select {
	case answer := <-answered:
		return answer, nil
	case <-time.After(agentPatience):
		return orders.IdentifyAnswer{Identities: make([]int, len(order.Addresses))}, nil
	}
}
