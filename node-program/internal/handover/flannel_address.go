package handover

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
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

// dropUnusedFlannelAddress is part of the commit. An address that is in use stays until the next boot.
func (node *Node) dropUnusedFlannelAddress() error {
	tracked, err := kernel.ListTracked()
	if err != nil {
		return err
	}
	return node.dropFlannelAddress(tracked...)
}
