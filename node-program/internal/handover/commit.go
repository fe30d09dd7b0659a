package handover

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// Commit keeps the node on Cilium from now on, because flannel may be gone.
func (node *Node) Commit(nothing) (nothing, error) {
	for _, file := range []string{ciliumsConflist, "/opt/cni/bin/cilium-cni", "/opt/cni/bin/loopback", "/opt/cni/bin/portmap"} {
		if !store.Exists(file) {
			return nothing{}, fmt.Errorf("%s is missing: without flannel, no pod could start", file)
		}
	}
	note := func() error {
		if store.Network() != orders.Cilium {
			return errors.New("flannel carries the pods of this node")
		}
		return store.Put(store.Committed, "", 0o600)
	}
	return node.withKeeper(plugInBehindCilium, func() error { return store.Switching.During(note) }, node.keepAddresses, func() error {
		warn(muteAPIPort())
		// No pod can hold the commit back. The last gate names one that keeps a route of flannel.
		_ = pods.MendAll()
		return nil
	})
}

// The node's own connections to pods of other nodes have the address of flannel's interface. It stays for them, until the next boot.
func (node *Node) keepAddresses() error {
	tracked, unread := kernel.ListTracked()
	loopback, err := kernel.Link("lo")
	if err := errors.Join(unread, err); err != nil {
		return err
	}
	for _, family := range node.settings.Families {
		address := family.Own.Addr()
		if slices.ContainsFunc(tracked, func(entry kernel.Tracked) bool { return entry.IsOpen && entry.Client.Addr() == address }) {
			err = errors.Join(err, kernel.GiveAddress(loopback, kernel.Host(address), netlink.SCOPE_UNIVERSE))
		}
	}
	return err
}

func (node *Node) dropAddresses() error {
	loopback, err := kernel.Link("lo")
	for _, family := range node.settings.Families {
		if err == nil {
			err = kernel.TakeAddress(loopback, family.Own.Addr())
		}
	}
	return err
}

// Uncommit needs flannel back.
func (node *Node) Uncommit(nothing) (nothing, error) {
	if !store.Exists(store.Committed) {
		return nothing{}, unplugBehindCilium()
	}
	if link := node.settings.FlannelLink; link != "" && !kernel.Has(link) {
		return nothing{}, fmt.Errorf("%s does not exist yet", link)
	} else if link == "" && !store.Exists("/run/flannel/subnet.env") {
		return nothing{}, errors.New("subnet.env does not exist yet")
	}
	return node.withKeeper(
		node.prepareFlannel,
		func() error { return pods.Each(func(pod pods.Pod) error { return pod.BackToTrial(node.settings) }) },
		node.dropAddresses,
		unplugBehindCilium,
		func() error { return store.Remove(store.Committed) },
		func() error { return store.Sync(store.Folder) },
	)
}

// prepareFlannel gives flannel's plugin what it needs after a commit.
func (node *Node) prepareFlannel() error {
	return store.Switching.During(func() error {
		return kernel.InOrder(node.makeBridge, func() error { return pods.SyncLeases(node.settings) })
	})
}
