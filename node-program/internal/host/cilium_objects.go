package host

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	bpflink "github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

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

func (f filter) remove() error { return f.Remove(f.link) }

// filtersOf lists Cilium's filters on an interface, those of ingress first.
func filtersOf(link netlink.Link) (found []filter, err error) {
	for _, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		all, listErr := kernel.Filters(link, parent)
		err = errors.Join(err, listErr)
		for _, one := range all {
			if isCiliumsProgram(one.Name) {
				direction := map[bool]string{true: "ingress", false: "egress"}[parent == netlink.HANDLE_MIN_INGRESS]
				found = append(found, filter{kernel.Filter{Parent: parent, Handle: one.Handle, Priority: one.Priority, Protocol: one.Protocol}, link, direction, one.Name})
			}
		}
	}
	return found, err
}

// pins lists the files that keep Cilium's programs attached to devices and sockets.
func pins() ([]string, error) {
	ofDevices, devicesErr := store.Glob(pinned + "/devices/*/links")
	ofSockets, socketsErr := store.Glob(pinned + "/socketlb/links/cgroup/*")
	return append(ofDevices, ofSockets...), errors.Join(devicesErr, socketsErr)
}

// detach ends the attachment that a pin holds. Removing the pin is enough for one that the kernel can't open or detach.
func detach(pin string) error {
	attachment, err := bpflink.LoadPinnedLink(pin, nil)
	if err == nil {
		err = errors.Join(attachment.Detach(), attachment.Close())
	}
	return errs.Tolerate(errs.Wrap(errs.Ignore(err, unix.ENOENT), "detaching %s", pin))
}

func ruleText(family int, rule netlink.Rule) string {
	return fmt.Sprint(family, rule.Priority, rule.Table, rule.Mark, rule.Src, rule.Dst)
}

func isForLocal(rule netlink.Rule, priority int) bool {
	return rule.Priority == priority && rule.Table == unix.RT_TABLE_LOCAL && rule.Src == nil && rule.Dst == nil && rule.Mask == nil && rule.IifName == ""
}

// isCiliumsRule tells by mark, table and priority together: other programs may use neighbouring numbers, or the same priority.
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
	return kernel.RemoveRule(rule)
}

func hasRuleForLocal(rules []netlink.Rule, priority int) bool {
	return slices.ContainsFunc(rules, func(rule netlink.Rule) bool { return isForLocal(rule, priority) })
}

// putLocalFirst adds the rule for local addresses. Without it or Cilium's copy of it, the node is unreachable.
func putLocalFirst(family int) error { return kernel.AddRule(ruleTo(family, 0, unix.RT_TABLE_LOCAL)) }

// inEachFamily works on IPv4 and on IPv6, also after a failure.
func inEachFamily(work func(family int) error) error {
	return errs.Each(slices.Sorted(maps.Keys(families)), work)
}
