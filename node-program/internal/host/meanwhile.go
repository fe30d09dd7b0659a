package host

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// The table of the copy, and the priority of its rule.
const copyTable = 198

// CopyRoutes copies Cilium's direct routes, and lets the kernel look there first.
func (Node) CopyRoutes(nothing) (_ nothing, err error) {
	for family := range families {
		isNeeded := family == netlink.FAMILY_V4
		for _, route := range routesIn(family, unix.RT_TABLE_MAIN) {
			// The kernel's own routes have no gateway, so these are Cilium's.
			if route.Protocol != unix.RTPROT_KERNEL || route.Gw == nil {
				continue
			}
			if link, gone := netlink.LinkByIndex(route.LinkIndex); gone == nil && !strings.HasPrefix(link.Attrs().Name, "cilium_") {
				isNeeded = true
				err = errors.Join(err, netlink.RouteReplace(&netlink.Route{Dst: route.Dst, Gw: route.Gw, LinkIndex: route.LinkIndex, Table: copyTable}))
			}
		}
		if isNeeded && err == nil && !hasCopyRule(family) {
			err = netlink.RuleAdd(ruleTo(family, copyTable, copyTable))
		}
	}
	return nothing{}, err
}

func hasCopyRule(family int) bool {
	return slices.ContainsFunc(rulesOf(family), func(rule netlink.Rule) bool { return rule.Priority == copyTable && rule.Table == copyTable })
}

// DropCopiedRoutes leaves routes that a daemon has in that table.
func (Node) DropCopiedRoutes(nothing) (_ nothing, err error) {
	for family := range families {
		if hasCopyRule(family) {
			err = errors.Join(err, netlink.RuleDel(ruleTo(family, copyTable, copyTable)))
		}
		copies := slices.DeleteFunc(routesIn(family, copyTable), func(route netlink.Route) bool { return route.Protocol != unix.RTPROT_BOOT || route.Gw == nil })
		err = errors.Join(err, removeRoutes(copies))
	}
	return nothing{}, err
}

// FreeDevices goes by cil_to_netdev, which only an agent that serves Services has. So that goes last, and the programs of another agent stay.
func (Node) FreeDevices(nothing) (nothing, error) {
	// With WireGuard every agent has these programs. Without them, the tunnel would be in clear text.
	if kernel.Has("cilium_wg0") {
		return nothing{}, nil
	}
	links, err := kernel.Links()
	serving, _ := filepath.Glob(pinned + "/devices/*/links/cil_to_netdev")
	for _, pin := range serving {
		err = errors.Join(err, store.Remove(filepath.Join(filepath.Dir(pin), "cil_from_netdev"), pin))
	}
	for _, link := range links {
		filters := filtersOf(link)
		if slices.ContainsFunc(filters, func(one filter) bool { return strings.HasPrefix(one.program, "cil_to_netdev") }) {
			for _, one := range filters {
				err = errors.Join(err, one.Remove(link))
			}
		}
	}
	return nothing{}, err
}

// ApplyPoliciesAgain runs to its end also if its connection is lost.
func (Node) ApplyPoliciesAgain(nothing) (nothing, error) {
	return nothing{}, cilium.WritePoliciesAgain()
}
