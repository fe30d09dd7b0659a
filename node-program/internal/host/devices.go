package host

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// FreeDevices takes the programs that serve Services off the node's devices. It goes by cil_to_netdev, which only an agent that
// serves Services has. So that goes last, and the programs of another agent stay.
func (Node) FreeDevices(nothing) (nothing, error) {
	// With WireGuard every agent has these programs. Without them, the tunnel would be in clear text.
	if hasWireGuard, err := kernel.Has("cilium_wg0"); hasWireGuard || err != nil {
		return nothing{}, err
	}
	links, linksErr := kernel.Links()
	serving, pinsErr := store.Glob(pinned + "/devices/*/links/cil_to_netdev")
	return nothing{}, errors.Join(linksErr, pinsErr, errs.Each(serving, unpinDevice), errs.Each(links, freeDevice))
}

func unpinDevice(toNetdev string) error {
	if err := store.Remove(filepath.Join(filepath.Dir(toNetdev), "cil_from_netdev")); err != nil {
		return err
	}
	return store.Remove(toNetdev)
}

func freeDevice(link netlink.Link) error {
	filters, err := filtersOf(link)
	if err != nil || !slices.ContainsFunc(filters, func(one filter) bool { return strings.HasPrefix(one.program, "cil_to_netdev") }) {
		return err
	}
	for _, one := range filters {
		if err := one.remove(); err != nil {
			return err
		}
	}
	return nil
}
