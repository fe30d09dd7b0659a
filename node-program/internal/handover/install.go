package handover

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

const (
	current              = service.Programs + "/current"
	unit    service.Unit = "cni-migrate-handover.service"
)

func (node *Node) unitText() string {
	return `[Unit]
Description=cni-migrate: keeps this node on the pod network that the cluster has chosen
RequiresMountsFor=` + node.state.Folder + ` ` + service.Programs + `
Before=k3s.service k3s-agent.service
[Service]
ExecStartPre=` + service.Env + ` ` + current + ` boot
ExecStart=` + service.Env + ` ` + current + ` keep
CPUWeight=1000
Restart=always
RestartSec=1`
}

func pluginIn(folder string) string { return filepath.Join(folder, "cni-migrate") }

// StandBy starts the keeper.
func (node *Node) StandBy(request requests.StandBy) (nothing, error) {
	node.settings = request.Settings
	// A keeper that runs already may hold routes to nodes that have left. A node without one has no such file.
	pinned, err := node.state.Routes(requests.Flannel)
	// One that is broken is replaced.
	if err := errs.Tolerate(errs.Ignore(err, fs.ErrNotExist)); err != nil {
		return nothing{}, err
	}
	stale := slices.DeleteFunc(pinned, func(old requests.Route) bool {
		return slices.ContainsFunc(request.FlannelRoutes, func(one requests.Route) bool { return one.To == old.To && one.Table == old.Table })
	})
	return node.withKeeper(
		func() error { return node.state.StandBy(request) },
		func() error { return node.state.Switching.During(func() error { return kernel.Unroute(stale) }) },
		node.raiseFence,
		func() error { return node.install(node.startKeeper) },
		// The keeper only notes what fails.
		func() error { return node.state.Switching.During(node.converge) },
		func() error {
			if request.Network == requests.Cilium {
				return plugInBehindCilium()
			}
			// Where the kernel refuses, the move goes on without.
			errs.Warn(node.putK3sFirst())
			return nil
		},
	)
}

// install makes this program the node's. Others stay until nothing leads to them.
func (node *Node) install(use func() error) error {
	digest := filepath.Base(service.Path(""))
	err := errs.InOrder(
		func() error { return service.Keep("") },
		func() error { return store.Link(current, digest) },
		use,
		func() error { return store.Put(node.state.Running, digest, 0o600) },
	)
	if err != nil {
		return err
	}
	others, err := store.Glob(service.Programs + "/[0-9a-f]*")
	others = slices.DeleteFunc(others, func(path string) bool {
		return len(filepath.Base(path)) != len(digest) || filepath.Base(path) == digest
	})
	// Up to 0.12.0 the program was a script there.
	return errors.Join(err, store.Remove(append(others, node.state.Folder+"/program")...))
}

func (node *Node) startKeeper() error { return unit.Install(node.unitText()) }

// TakeOver replaces another release's keeper and plugin.
// It leaves the node on its network: the kernel and the files hold all that a keeper knows.
func (node *Node) TakeOver(request requests.TakeOver) (nothing, error) {
	// After the commit, K3s names another folder than the one that has our plugin.
	folders, err := store.Glob("/var/lib/rancher/k3s/data/*/bin")
	if err != nil {
		return nothing{}, err
	}
	replacePlugin := func(folder string) error {
		if isThere, err := store.Exists(pluginIn(folder)); !isThere {
			return err
		}
		return store.Link(pluginIn(folder), current)
	}
	return node.withKeeper(func() error {
		return node.install(func() error {
			if err := errs.Each(append(folders, request.PluginFolder, "/var/lib/rancher/k3s/data/cni"), replacePlugin); err != nil {
				return err
			}
			if hasUnit, err := store.Exists(unit.File()); !hasUnit {
				return err
			}
			return node.startKeeper()
		})
	})
}

// PlugIn makes containerd call this program for pods that start and end.
func (node *Node) PlugIn(request requests.PlugIn) (nothing, error) {
	return node.withKeeper(
		func() error {
			if isInstalled, err := store.Exists(current); isInstalled || err != nil {
				return err
			}
			// The node was down when its keeper was to be replaced.
			_, err := node.TakeOver(requests.TakeOver{PluginFolder: request.PluginFolder})
			return err
		},
		func() error { return store.Link(pluginIn(request.PluginFolder), current) },
		func() error { return store.Put(node.state.Conflist, request.Configuration, 0o600) },
	)
}

// StandDown undoes StandBy and PlugIn, also halves of them. It goes on after a part that fails.
// Settings goes only if none has, and run-program.sh then removes the folders.
func (node *Node) StandDown(request requests.StandDown) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, nil
	}
	if request.Network == requests.Cilium {
		configuration, err := store.Text(ciliumsConflist)
		if err != nil {
			return nothing{}, err
		}
		if strings.Contains(configuration, `"cni-migrate"`) {
			return nothing{}, fmt.Errorf("%s still names our plugin, and no pod could start without it", ciliumsConflist)
		}
	}
	// A keeper that runs would put everything back.
	if err := unit.Stop(); err != nil {
		return nothing{}, err
	}
	files := []string{looseBridge.File()}
	for _, file := range []string{node.state.Conflist, pluginIn(request.PluginFolder)} {
		files = append(files, file, store.Fresh(file))
	}
	return nothing{}, node.state.Switching.During(func() error {
		err := errors.Join(
			store.Remove(files...),
			node.unplugBehindCilium(),
			unit.Uninstall(),
			node.unpin(request),
			node.openHooks(),
			pods.LeaveFronts(),
			node.removeFence(),
			node.restoreWeights(),
			errs.Each(slices.Concat(node.rules(), node.strictRules(), node.withoutIdentityMark(), node.withoutMasquerading(), node.withTracking()), kernel.Rule.Remove),
			connections.LowerShield(node.state, node.settings),
			node.openUnprotected(),
			kernel.RemoveRule(pingRule()),
		)
		if err != nil {
			return err
		}
		return store.Remove(node.state.Settings)
	})
}

func restoreFlannel(routes []requests.Route) error {
	link, routerErr := kernel.FindLink(router)
	if link != nil {
		routerErr = kernel.DeleteLink(link)
	}
	hasBridge, bridgeErr := kernel.Has(pods.Bridge)
	if hasBridge {
		bridgeErr = kernel.AsNewInterface(pods.Bridge)
	}
	resolved, err := kernel.Resolve(routes)
	return errs.Wrap(errors.Join(routerErr, bridgeErr, err, kernel.Replace(resolved)), "flannel's routes can't be restored")
}

// unpin removes our routes, whose destinations are the same for both networks. On flannel, they stay until its own are back.
func (node *Node) unpin(request requests.StandDown) error {
	if request.Network == requests.Flannel {
		if err := errors.Join(restoreFlannel(request.Routes), node.dropFlannelAddress()); err != nil {
			return err
		}
	} else if err := node.dropUnusedFlannelAddress(); err != nil {
		return err
	}
	routes, err := node.state.Routes(requests.Flannel)
	return errors.Join(err, kernel.Unroute(routes))
}
