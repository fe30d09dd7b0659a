package handover

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

const (
	current              = service.Programs + "/current"
	unit    service.Unit = "cni-migrate-handover.service"
)

const unitText = `[Unit]
Description=cni-migrate: keeps this node on the pod network that the cluster has chosen
RequiresMountsFor=` + store.Folder + ` ` + service.Programs + `
Before=k3s.service k3s-agent.service
[Service]
ExecStartPre=` + service.Env + ` ` + current + ` boot
ExecStart=` + service.Env + ` ` + current + ` keep
CPUWeight=1000
Restart=always
RestartSec=1`

func pluginIn(folder string) string { return filepath.Join(folder, "cni-migrate") }

// StandBy starts the keeper.
func (node *Node) StandBy(order orders.StandBy) (nothing, error) {
	node.settings = order.Settings
	// A keeper that runs already may hold routes to nodes that have left. A node without one has no such file.
	pinned, _ := store.Routes(orders.Flannel)
	stale := slices.DeleteFunc(pinned, func(old orders.Route) bool {
		return slices.ContainsFunc(order.FlannelRoutes, func(one orders.Route) bool { return one.To == old.To && one.Table == old.Table })
	})
	return node.withKeeper(
		func() error { return store.StandBy(order) },
		func() error { return store.Switching.During(func() error { return kernel.Unroute(stale) }) },
		node.raiseFence,
		func() error { return install(startKeeper) },
		// The keeper only notes what fails.
		func() error { return store.Switching.During(node.converge) },
		func() error {
			if order.Network == orders.Cilium {
				return plugInBehindCilium()
			}
			putK3sFirst()
			return nil
		},
	)
}

// install makes this program the node's. Others stay until nothing leads to them.
func install(use func() error) error {
	digest := filepath.Base(service.Path(""))
	err := kernel.InOrder(
		func() error { return service.Keep("") },
		func() error { return store.Link(current, digest) },
		use,
		func() error { return store.Put(store.Running, digest, 0o600) },
	)
	if err != nil {
		return err
	}
	others, _ := filepath.Glob(service.Programs + "/[0-9a-f]*")
	others = slices.DeleteFunc(others, func(path string) bool {
		return len(filepath.Base(path)) != len(digest) || filepath.Base(path) == digest
	})
	// Up to 0.12.0 the program was a script there.
	return store.Remove(append(others, store.Folder+"/program")...)
}

func startKeeper() error { return unit.Install(unitText) }

// TakeOver leaves the node on its network: the kernel and the files hold all that a keeper knows.
func (node *Node) TakeOver(order orders.TakeOver) (nothing, error) {
	// After the commit, K3s names another folder than the one that has our plugin.
	folders, _ := filepath.Glob("/var/lib/rancher/k3s/data/*/bin")
	return node.withKeeper(func() error {
		return install(func() error {
			for _, folder := range append(folders, order.PluginFolder, "/var/lib/rancher/k3s/data/cni") {
				if store.Exists(pluginIn(folder)) {
					if err := store.Link(pluginIn(folder), current); err != nil {
						return err
					}
				}
			}
			if !store.Exists(unit.File()) {
				return nil
			}
			return startKeeper()
		})
	})
}

// PlugIn makes containerd call this program for pods that start and end.
func (node *Node) PlugIn(order orders.PlugIn) (nothing, error) {
	return node.withKeeper(
		func() error {
			if store.Exists(current) {
				return nil
			}
			// The node was down when its keeper was to be replaced.
			_, err := node.TakeOver(orders.TakeOver{PluginFolder: order.PluginFolder})
			return err
		},
		func() error { return store.Link(pluginIn(order.PluginFolder), current) },
		func() error { return store.Put(store.Conflist, order.Configuration, 0o600) },
	)
}

// StandDown undoes StandBy and PlugIn, also halves of them. Settings goes last, and run-program.sh then removes the folders.
func (node *Node) StandDown(order orders.StandDown) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, nil
	}
	if order.Network == orders.Cilium && strings.Contains(store.Text(ciliumsConflist), `"cni-migrate"`) {
		return nothing{}, fmt.Errorf("%s still names our plugin, and no pod could start without it", ciliumsConflist)
	}
	unit.Stop()
	files := []string{looseBridge.File()}
	for _, file := range []string{store.Conflist, pluginIn(order.PluginFolder)} {
		files = append(files, file, store.Fresh(file))
	}
	return nothing{}, store.Switching.During(func() error {
		return kernel.InOrder(
			func() error { return store.Remove(files...) },
			unplugBehindCilium,
			unit.Uninstall,
			func() error {
				if order.Network == orders.Cilium {
					return nil
				}
				return restoreFlannel(order.Routes)
			},
			node.unpin,
			node.removeFence,
			restoreWeights,
			func() error {
				for _, rule := range node.rules() {
					rule.Remove()
				}
				return errors.Join(connections.LowerShield(node.settings), kernel.Ignore(netlink.RuleDel(pingRule()), unix.ENOENT))
			},
			func() error { return store.Remove(store.Settings) },
		)
	})
}

func restoreFlannel(routes []orders.Route) (err error) {
	if link, missing := netlink.LinkByName(router); missing == nil {
		err = netlink.LinkDel(link)
	}
	if kernel.Has(pods.Bridge) {
		err = errors.Join(err, kernel.AsNewInterface(pods.Bridge))
	}
	resolved, missing := kernel.Resolve(routes)
	if err := errors.Join(err, missing, kernel.Replace(resolved)); err != nil {
		return fmt.Errorf("flannel's routes can't be restored: %w", err)
	}
	return nil
}

// The destinations are the same for both networks.
func (node *Node) unpin() error {
	routes, err := store.Routes(orders.Flannel)
	return errors.Join(err, kernel.Unroute(routes))
}
