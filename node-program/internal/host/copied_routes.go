package host

import (
	"errors"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// copyTable is the table of the copy, and the priority of its rule.
const copyTable = 198

// CopyRoutes copies Cilium's direct routes, and lets the kernel look there first.
func (Node) CopyRoutes(nothing) (nothing, error) { return nothing{}, inEachFamily(copyRoutes) }

func copyRoutes(family int) error {
	routes, err := kernel.Routes(family, unix.RT_TABLE_MAIN)
	isNeeded := family == netlink.FAMILY_V4
	err = errors.Join(err, errs.Each(routes, func(route netlink.Route) error {
		// The kernel's own routes have no gateway, so these are Cilium's.
		if route.Protocol != unix.RTPROT_KERNEL || route.Gw == nil {
			return nil
		}
		link, err := kernel.FindLinkAt(route.LinkIndex)
		if link == nil || strings.HasPrefix(link.Attrs().Name, "cilium_") {
			return err
		}
		isNeeded = true
		err = netlink.RouteReplace(&netlink.Route{Dst: route.Dst, Gw: route.Gw, LinkIndex: route.LinkIndex, Table: copyTable})
		return errs.Wrap(errs.Ignore(err, unix.ENODEV), "copying the route to %s", route.Dst)
	}))
	if err != nil || !isNeeded {
		return err
	}
	if hasRule, err := hasCopyRule(family); hasRule || err != nil {
		return err
	}
	return kernel.AddRule(ruleTo(family, copyTable, copyTable))
}

func hasCopyRule(family int) (bool, error) {
	rules, err := kernel.Rules(family)
	return slices.ContainsFunc(rules, func(rule netlink.Rule) bool { return rule.Priority == copyTable && rule.Table == copyTable }), err
}

// DropCopiedRoutes undoes CopyRoutes. It leaves routes that a daemon has in that table.
func (Node) DropCopiedRoutes(nothing) (nothing, error) {
	return nothing{}, inEachFamily(func(family int) error {
		hasRule, ruleErr := hasCopyRule(family)
		if hasRule {
			ruleErr = kernel.RemoveRule(ruleTo(family, copyTable, copyTable))
		}
		routes, err := kernel.Routes(family, copyTable)
		copies := slices.DeleteFunc(routes, func(route netlink.Route) bool { return route.Protocol != unix.RTPROT_BOOT || route.Gw == nil })
		return errors.Join(ruleErr, err, kernel.RemoveRoutes(copies))
	})
}
