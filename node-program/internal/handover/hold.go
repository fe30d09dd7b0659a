package handover

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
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

	// holdsUntil has the uptime up to which pods wait for the word of migrate.
	holdsUntil = store.Live + "/holds-until"
	// held has a file for each pod that our plugin has looked at. It has the pod's address while that waits for this word.
	held = store.Live + "/held"

	// Half the time that the kubelet allows. A static pod may never be in the API, and an agent may never come back.
	longestWait = 2 * time.Minute
)

func plugInBehindCilium() error { return store.Link(pluginIn(ciliumsPlugins), current) }

func unplugBehindCilium() error {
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

func isHolding() bool { return store.UptimeMs() < store.Number(holdsUntil) }

// Hold lets the pods with these addresses start, and tells which others wait.
func (node *Node) Hold(order orders.Hold) (orders.HoldAnswer, error) {
	answer := orders.HoldAnswer{Waiting: []netip.Addr{}}
	_, err := node.withKeeper(func() error {
		if store.Exists(holdsUntil) && store.Exists(dropIn) {
			return nil
		}
		return addDropIn()
	}, func() error { return store.Save(holdsUntil, store.UptimeMs()+order.ForMs) })
	files, _ := filepath.Glob(held + "/*")
	for _, file := range files {
		address, isGone := netip.ParseAddr(store.Text(file))
		if isGone != nil {
			continue
		}
		if slices.Contains(order.Released, address) {
			err = errors.Join(err, kernel.Ignore(os.Truncate(file, 0), os.ErrNotExist))
		} else {
			answer.Waiting = append(answer.Waiting, address)
		}
	}
	return answer, err
}

// Identify tells as whom this node's policies take the addresses.
func (node *Node) Identify(order orders.Identify) (orders.IdentifyAnswer, error) {
	answer := orders.IdentifyAnswer{IsBuilt: cilium.IsBuilt(), Identities: make([]int, len(order.Addresses))}
	for at, address := range order.Addresses {
		if answer.IsBuilt {
			answer.Identities[at] = cilium.IdentityAt(address)
		}
	}
	return answer, nil
}

// A pod that an agent does not know passes the kubelet's probes, while that agent's node drops its packets. An agent learns
// nothing while it restarts. After K3s has restarted, it may watch the API again only 60 s later (client-go's reflector).
// The plugin may be called twice for one pod: by Cilium's configuration, and by the drop-in.
func waitUntilKnown(sandbox string, address netip.Addr) error {
	file := filepath.Join(held, sandbox)
	if store.Exists(file) {
		return nil
	}
	limit := time.Now().Add(longestWait)
	waitWhile := func(isUnknown func() bool) {
		for store.Network() == orders.Cilium && time.Now().Before(limit) && isUnknown() {
			time.Sleep(250 * time.Millisecond)
		}
	}
	// The commit may restart the agent meanwhile.
	isWaiting := false
	waitWhile(func() bool {
		if isUnidentified, silent := cilium.IsUnidentified(sandbox); silent == nil {
			isWaiting = isUnidentified
		}
		return isWaiting
	})
	if err := errors.Join(os.MkdirAll(held, 0o700), os.WriteFile(file, []byte(address.String()), 0o600)); err != nil {
		return err
	}
	waitWhile(func() bool { return isHolding() && store.Text(file) != "" })
	return os.Truncate(file, 0)
}
