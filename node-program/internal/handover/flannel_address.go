package handover

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

/*
 * On flannel, a node's packets for the pods of other nodes have the address of flannel's interface, also those that kube-proxy masquerades.
 * Cilium ignores that interface. If an ipBlock covers the address, it gets an identity that only this node knows, and the other end of the
 * tunnel drops such packets. Cilium does count an address of the loopback as the node's own, so the loopback has this one too.
 */

// shareFlannelAddress gives the loopback the address of flannel's interface. host-gw has no such interface.
func (node *Node) shareFlannelAddress() error {
	if node.settings.FlannelLink == "" {
		return nil
	}
	loopback, err := kernel.Link("lo")
	if err != nil {
		return err
	}
	return errs.Each(node.settings.Families, func(family requests.Family) error {
		return kernel.GiveAddress(loopback, kernel.Host(family.Own.Addr()), netlink.SCOPE_UNIVERSE)
	})
}

// dropFlannelAddress takes it from the loopback, unless one of these connections is open and has it.
func (node *Node) dropFlannelAddress(connections ...kernel.Tracked) error {
	loopback, err := kernel.Link("lo")
	if err != nil {
		return err
	}
	isUsed := func(address netip.Addr) bool {
		return slices.ContainsFunc(connections, func(entry kernel.Tracked) bool {
			return entry.IsOpen && (entry.Client.Addr() == address || entry.Peer.Addr() == address)
		})
	}
	return errs.Each(node.settings.Families, func(family requests.Family) error {
		if isUsed(family.Own.Addr()) {
			return nil
		}
		return kernel.TakeAddress(loopback, family.Own.Addr())
	})
}

// dropUnusedFlannelAddress leaves an address that is in use. That one stays until the next boot.
func (node *Node) dropUnusedFlannelAddress() error {
	tracked, err := kernel.ListTracked()
	if err != nil {
		return err
	}
	return node.dropFlannelAddress(tracked...)
}

// dropAddressAtRestart drops the address after the commit, while Cilium's agent is down. An agent that runs would compile and load
// all its programs again, and no pod starts meanwhile: the loopback's address is part of their hash (pkg/datapath/loader/hash.go).
func (node *Node) dropAddressAtRestart(committed bell) {
	isCommitted := func() bool {
		isThere, err := store.Exists(node.state.Committed)
		errs.Warn(err)
		return isThere
	}
	isAgentDown := func() bool {
		_, err := cilium.ReadMTUs()
		return errors.Is(err, cilium.ErrSilent)
	}
	for ; ; <-committed {
		// The init containers of a new agent take longer than this.
		for isCommitted() && !isAgentDown() {
			time.Sleep(2 * time.Second)
		}
		errs.Warn(node.state.Switching.During(func() error {
			// A rollback may have taken the commit back.
			if !isCommitted() {
				return nil
			}
			return node.dropUnusedFlannelAddress()
		}))
	}
}
