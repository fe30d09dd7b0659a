// Package host saves and restores a node's own network, and removes from it what is Cilium's.
package host

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
)

// Node carries out the orders.
type Node struct{}

type nothing = orders.Nothing

// What is Cilium's is known by name. Its programs were bpf_* before 1.12.
var (
	isPods           = regexp.MustCompile(`^lxc[0-9a-f]{12}$`).MatchString
	isCiliums        = regexp.MustCompile(`^(cilium_.*|lxc_health|lxc[0-9a-f]{12})$`).MatchString
	isCiliumsProgram = regexp.MustCompile(`^(cil_|bpf_|cilium)`).MatchString
)

const pinned = "/sys/fs/bpf/cilium"

var families = map[int]string{netlink.FAMILY_V4: "-4", netlink.FAMILY_V6: "-6"}

// filter is one of Cilium's.
type filter struct {
	kernel.Filter
	link               netlink.Link
	direction, program string
}

func (f filter) String() string {
	return fmt.Sprint(f.link.Attrs().Name, " ", f.direction, " ", f.Protocol, f.Priority, f.Handle)
}

// Those of ingress come first.
func filtersOf(link netlink.Link) (found []filter) {
	for _, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		// It fails for a link that has gone.
		all, _ := kernel.Filters(link, parent)
		for _, one := range all {
			if isCiliumsProgram(one.Name) {
				direction := map[bool]string{true: "ingress", false: "egress"}[parent == netlink.HANDLE_MIN_INGRESS]
				found = append(found, filter{kernel.Filter{Parent: parent, Handle: one.Handle, Priority: one.Priority, Protocol: one.Protocol}, link, direction, one.Name})
			}
		}
	}
	return found
}

func pins() []string {
	ofDevices, _ := filepath.Glob(pinned + "/devices/*/links")
	ofSockets, _ := filepath.Glob(pinned + "/socketlb/links/cgroup/*")
	return append(ofDevices, ofSockets...)
}

// A kernel may have no IPv6.
func rulesOf(family int) []netlink.Rule {
	rules, _ := kernel.Whole(func() ([]netlink.Rule, error) { return netlink.RuleList(family) })
	return rules
}

func ruleText(family int, rule netlink.Rule) string {
	return fmt.Sprint(family, rule.Priority, rule.Table, rule.Mark, rule.Src, rule.Dst)
}

func isForLocal(rule netlink.Rule, priority int) bool {
	return rule.Priority == priority && rule.Table == unix.RT_TABLE_LOCAL && rule.Src == nil && rule.Dst == nil && rule.Mask == nil && rule.IifName == ""
}

// By mark, table and priority together: other programs may use neighbouring numbers, or the same priority.
// The agent moves "from all lookup local" from 0 to 100 while its L7 proxy is on.
func isCiliumsRule(rule netlink.Rule) bool {
	return rule.Mask != nil && *rule.Mask == 0xf00 && slices.Contains([]int{200, 2004, 2005}, rule.Table) ||
		rule.Priority == 112 && rule.Table == 202 && rule.Dst != nil || isForLocal(rule, 100)
}

func ruleTo(family, priority, table int) *netlink.Rule {
	rule := netlink.NewRule()
	rule.Family, rule.Priority, rule.Table = family, priority, table
	return rule
}

func removeRule(family int, listed netlink.Rule) error {
	rule := ruleTo(family, listed.Priority, listed.Table)
	rule.Mark, rule.Mask, rule.Dst = listed.Mark, listed.Mask, listed.Dst
	return kernel.Ignore(netlink.RuleDel(rule), unix.ENOENT)
}

func hasRuleForLocal(family, priority int) bool {
	return slices.ContainsFunc(rulesOf(family), func(rule netlink.Rule) bool { return isForLocal(rule, priority) })
}

// Without this rule or Cilium's copy of it, the node is unreachable.
func putLocalFirst(family int) error { return netlink.RuleAdd(ruleTo(family, 0, unix.RT_TABLE_LOCAL)) }

func routesIn(family, table int) []netlink.Route {
	routes, _ := kernel.Whole(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(family, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	})
	return routes
}

func removeRoutes(routes []netlink.Route) (err error) {
	for _, route := range routes {
		route.Flags = 0
		err = errors.Join(err, kernel.Ignore(netlink.RouteDel(&route), unix.ESRCH, unix.ENODEV))
	}
	return err
}

// PortmapAgain takes only a plain name: it becomes a part of paths.
func (Node) PortmapAgain(order orders.PortmapAgain) (nothing, error) {
	if !regexp.MustCompile(`^[a-z0-9]+$`).MatchString(order.Network) {
		return nothing{}, fmt.Errorf("%q is no CNI network", order.Network)
	}
	return nothing{}, pods.MapPortsAgain(order.Network)
}

// LookAtMoved needs no keeper.
func (Node) LookAtMoved(nothing) (answer orders.LookAtMovedAnswer, err error) {
	answer.Like, answer.Unlike, err = pods.Moved()
	return answer, err
}

// MendPods needs no keeper.
func (Node) MendPods(nothing) (nothing, error) { return nothing{}, pods.MendAll() }
