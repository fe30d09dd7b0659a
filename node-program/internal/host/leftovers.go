package host

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// CiliumLeftovers removes what an uninstalled Cilium has left. It goes on after a part that fails.
func (Node) CiliumLeftovers(request requests.CiliumLeftovers) (nothing, error) {
	err := errors.Join(detachPinned(), removeFromLinks(), inEachFamily(removeRules), removeFiles(request))
	// An agent that was still ending may have made its links again.
	links, listErr := kernel.Links()
	if left := slices.DeleteFunc(links, func(link netlink.Link) bool { return !isCiliums(link.Attrs().Name) }); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("%d links of Cilium are still there", len(left)))
	}
	return nothing{}, errors.Join(err, listErr)
}

// detachPinned detaches Cilium's programs from devices and sockets. Removing a pin does that only when the kernel frees it, which can
// be seconds later. A program whose tables are gone by then drops every packet.
func detachPinned() error {
	paths, err := store.Glob(pinned + "/devices/*/links/*")
	ofSockets, socketsErr := store.Glob(pinned + "/socketlb/links/cgroup/*")
	return errors.Join(err, socketsErr, errs.Each(append(paths, ofSockets...), detach))
}

func removeFromLinks() error {
	links, err := kernel.Links()
	return errors.Join(err, errs.Each(links, func(link netlink.Link) error {
		if isCiliums(link.Attrs().Name) {
			return kernel.DeleteLink(link)
		}
		filters, err := filtersOf(link)
		return errors.Join(err, errs.Each(filters, filter.remove))
	}))
}

func removeRules(family int) error {
	rules, err := kernel.Rules(family)
	if err == nil && hasRuleForLocal(rules, 100) && !hasRuleForLocal(rules, 0) {
		err = putLocalFirst(family)
	}
	// Cilium's rule for local addresses may be the only one.
	if err != nil {
		return err
	}
	rules = slices.DeleteFunc(rules, func(rule netlink.Rule) bool { return !isCiliumsRule(rule) })
	err = errs.Each(rules, func(rule netlink.Rule) error { return removeRule(family, rule) })
	// The routes of tables 200 and 202 go with Cilium's links. An operator may have other routes in these tables.
	return errors.Join(err, errs.Each([]int{2004, 2005}, func(table int) error {
		routes, err := kernel.Routes(family, table)
		return errors.Join(err, kernel.RemoveRoutes(routes))
	}))
}

// removeAll removes a file or a folder. What a pod that still ends has mounted stays until the next boot.
func removeAll(path string) error {
	return errs.Ignore(os.RemoveAll(path), unix.EBUSY, unix.ENOTEMPTY, unix.EROFS)
}

// removeRunFolder removes /run/cilium once its cgroups are unmounted. Under a mount that stayed, the node's empty cgroups would be removed.
func removeRunFolder() (err error) {
	const cgroups = "/run/cilium/cgroupv2"
	for err == nil {
		err = unix.Unmount(cgroups, unix.MNT_DETACH)
	}
	if errs.Ignore(err, unix.EINVAL, unix.ENOENT, unix.ENOTDIR) != nil {
		return fmt.Errorf("unmounting %s: %w", cgroups, err)
	}
	return removeAll("/run/cilium")
}

// renameBack gives a CNI configuration that Cilium has renamed its name back, unless that is taken.
func renameBack(path string) error {
	original := strings.TrimSuffix(path, ".cilium_bak")
	isTaken, err := store.Exists(original)
	if err != nil {
		return err
	}
	if isTaken {
		return store.Remove(path)
	}
	return os.Rename(path, original)
}

func removeFiles(request requests.CiliumLeftovers) error {
	notKept := func(paths ...string) []string {
		return slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(request.Kept, path) })
	}
	tables, err := store.Glob("/sys/fs/bpf/tc/globals/cilium_*")
	return errors.Join(
		err,
		removeRunFolder(),
		errs.Each(append(tables, pinned, "/var/lib/cilium", "/etc/sysctl.d/99-zzz-override_cilium.held-by-cni-migrate"), removeAll),
		errs.Ignore(store.Remove(notKept(request.Files...)...), unix.EROFS),
		errs.Each([]string{"/etc/cni/net.d", "/var/lib/rancher/k3s/agent/etc/cni/net.d"}, func(folder string) error {
			renamed, err := store.Glob(folder + "/*.cilium_bak")
			return errors.Join(err, errs.Each(notKept(renamed...), renameBack))
		}),
		store.RemoveIfEmpty(notKept("/sys/fs/bpf/tc/globals", "/sys/fs/bpf/tc", "/opt/cni/bin", "/opt/cni", "/etc/cni/net.d", "/etc/cni")...),
	)
}

// EmptyRawTable deletes the table that Cilium's first rule has made, if it is empty: iptables never deletes one.
func (Node) EmptyRawTable(nothing) (nothing, error) {
	var conn nftables.Conn
	tables, tablesErr := conn.ListTables()
	chains, chainsErr := conn.ListChains()
	if err := errors.Join(tablesErr, chainsErr); err != nil {
		// A kernel may lack nftables, and the library may not know all that others have put there.
		return nothing{}, errs.Tolerate(errs.Wrap(kernel.IgnoreUnsupported(err), "listing the tables of nftables"))
	}
	return nothing{}, errs.Each(tables, func(table *nftables.Table) error {
		isSomebodys := func(chain *nftables.Chain) bool {
			isPlain := (chain.Name == "PREROUTING" || chain.Name == "OUTPUT") && chain.Policy != nil && *chain.Policy == nftables.ChainPolicyAccept
			return chain.Table.Name == table.Name && chain.Table.Family == table.Family && !isPlain
		}
		if table.Name != "raw" || table.Family != nftables.TableFamilyIPv4 && table.Family != nftables.TableFamilyIPv6 {
			return nil
		}
		if isUsed, err := kernel.HasRulesOrSets(uint8(table.Family), table.Name); isUsed || err != nil || slices.ContainsFunc(chains, isSomebodys) {
			return err
		}
		conn.DelTable(table)
		return errs.Wrap(errs.Ignore(conn.Flush(), unix.ENOENT), "deleting the table raw")
	})
}
