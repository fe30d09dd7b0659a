package handover

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

const (
	// K3s runs its own programs from this file system, so no host mounts it noexec. Each has its SHA-256 for a name.
	programs = "/var/lib/rancher/k3s/data/cni-migrate"
	current  = programs + "/current"

	unit       = "cni-migrate-handover.service"
	unitFile   = "/etc/systemd/system/" + unit
	unitWanted = "/etc/systemd/system/multi-user.target.wants/" + unit
)

// With SELinux, a unit that starts env runs unconfined, whatever label the program has.
const unitText = `[Unit]
Description=cni-migrate: keeps this node on the pod network that the cluster has chosen
RequiresMountsFor=` + store.Folder + ` ` + programs + `
Before=k3s.service k3s-agent.service
[Service]
ExecStartPre=/usr/bin/env ` + current + ` boot
ExecStart=/usr/bin/env ` + current + ` keep
CPUWeight=1000
Restart=always
RestartSec=1`

func pluginIn(folder string) string { return filepath.Join(folder, "cni-migrate") }

// StandBy starts the keeper.
func (node *Node) StandBy(order orders.StandBy) (nothing, error) {
	node.settings = order.Settings
	return node.withKeeper(
		func() error { return store.StandBy(order) },
		node.raiseFence,
		func() error { return install(startKeeper) },
		// The keeper only notes what fails.
		func() error { return store.Switching.During(node.converge) },
		func() error {
			if order.Network == orders.Flannel {
				putK3sFirst()
			}
			return nil
		},
	)
}

// install makes this program the node's. Others stay until nothing leads to them.
func install(use func() error) error {
	own, err := os.Executable()
	if err != nil {
		return err
	}
	digest := filepath.Base(own)
	err = kernel.InOrder(
		func() error { return store.Link(current, digest) },
		use,
		func() error { return store.Put(store.Running, digest, 0o600) },
	)
	if err != nil {
		return err
	}
	others, _ := filepath.Glob(programs + "/[0-9a-f]*")
	others = slices.DeleteFunc(others, func(path string) bool {
		return len(filepath.Base(path)) != len(digest) || filepath.Base(path) == digest
	})
	// Up to 0.12.0 the program was a script there.
	return store.Remove(append(others, store.Folder+"/program")...)
}

func startKeeper() error {
	return kernel.InOrder(
		func() error {
			if store.Text(unitFile) == unitText {
				return nil
			}
			return store.Put(unitFile, unitText, 0o644)
		},
		func() error { return store.Link(unitWanted, unitFile) },
		rereadUnit,
		func() error { return kernel.Run("systemctl", "restart", unit) },
	)
}

// systemd reads a new unit by itself, but keeps one that it has read at a boot or a reload.
// A reload undoes our CPU weights, so there is none without need.
func rereadUnit() error {
	if said, _ := exec.Command("systemctl", "show", "--property=NeedDaemonReload", unit).Output(); string(said) != "NeedDaemonReload=yes\n" {
		return nil
	}
	return kernel.Run("systemctl", "daemon-reload")
}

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
			if !store.Exists(unitFile) {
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
	// It fails for a unit that is gone.
	_ = kernel.Run("systemctl", "stop", unit)
	files := []string{looseBridge.File()}
	for _, file := range []string{store.Conflist, pluginIn(order.PluginFolder), unitWanted, unitFile} {
		files = append(files, file, store.Fresh(file))
	}
	return nothing{}, store.Switching.During(func() error {
		return kernel.InOrder(
			func() error { return store.Remove(files...) },
			rereadUnit,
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
