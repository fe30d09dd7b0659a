package handover

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Commit keeps the node on Cilium from now on, because flannel may be gone.
func (node *Node) Commit(nothing) (nothing, error) {
	for _, file := range []string{ciliumsConflist, "/opt/cni/bin/cilium-cni", "/opt/cni/bin/loopback", "/opt/cni/bin/portmap"} {
		if err := requireFile(file, file+" is missing: without flannel, no pod could start"); err != nil {
			return nothing{}, err
		}
	}
	note := func() error {
		if err := node.requireNetwork(requests.Cilium, "flannel carries the pods of this node"); err != nil {
			return err
		}
		return errors.Join(store.Put(node.state.Committed, "", 0o600), store.Remove(node.state.Uncommitted))
	}
	return node.withKeeper(plugInBehindCilium, func() error { return node.state.Switching.During(note) }, func() error {
		errs.Warn(muteAPIPort())
		// No pod can hold the commit back. The last gate names one that keeps a route of flannel.
		errs.Warn(pods.RepairAll(node.state))
		return nil
	})
}

// requireFile fails with this reason unless the file exists.
func requireFile(path, reason string) error {
	if isThere, err := store.Exists(path); isThere || err != nil {
		return err
	}
	return errors.New(reason)
}

func (node *Node) requireFlannel() error {
	link := node.settings.FlannelLink
	if link == "" {
		return requireFile("/run/flannel/subnet.env", "subnet.env does not exist yet")
	}
	if isThere, err := kernel.Has(link); isThere || err != nil {
		return err
	}
	return fmt.Errorf("%s does not exist yet", link)
}

// Uncommit takes the node back to the trial. flannel must be back first.
func (node *Node) Uncommit(nothing) (nothing, error) {
	isCommitted, err := store.Exists(node.state.Committed)
	if err != nil {
		return nothing{}, err
	}
	if !isCommitted {
		return nothing{}, node.unplugBehindCilium()
	}
	return node.withKeeper(
		node.requireFlannel,
		node.protectRunning,
		node.restoreHostPorts,
		node.prepareFlannel,
		pods.PutAllBehind,
		node.unplugBehindCilium,
		func() error {
			// Under the lock, or the keeper could drop the address in between.
			return node.state.Switching.During(func() error {
				return errs.InOrder(node.shareFlannelAddress, func() error {
					// The keeper may do the same just now.
					return errs.Ignore(os.Rename(node.state.Committed, node.state.Uncommitted), fs.ErrNotExist)
				})
			})
		},
		func() error { return store.Sync(node.state.Folder) },
		func() error { _, err := node.keepWayBackRules(false); return err },
	)
}

// restoreHostPorts lets no pod whose host ports can't be mapped keep the node from flannel.
func (node *Node) restoreHostPorts() error {
	errs.Warn(node.state.Switching.During(pods.RestoreHostPorts))
	return nil
}

// prepareFlannel gives flannel's plugin what it needs after a commit.
func (node *Node) prepareFlannel() error {
	return node.state.Switching.During(func() error {
		// A pod whose host ports can't be mapped must get to flannel all the same.
		errs.Warn(pods.UnderFlannelsName())
		return errs.InOrder(node.makeBridge, func() error { return pods.SyncLeases(node.state, node.settings) })
	})
}
