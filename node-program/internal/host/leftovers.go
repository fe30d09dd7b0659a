package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// CiliumLeftovers goes on after a part that fails.
func (Node) CiliumLeftovers(order orders.CiliumLeftovers) (nothing, error) {
	err := errors.Join(removeFromLinks(), removeRules(), removeFiles(order))
	// An agent that was still ending may have made its links again.
	links, unlisted := kernel.Links()
	if left := slices.DeleteFunc(links, func(link netlink.Link) bool { return !isCiliums(link.Attrs().Name) }); len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("%d links of Cilium are still there", len(left)))
	}
	return nothing{}, errors.Join(err, unlisted)
}

func removeFromLinks() error {
	links, err := kernel.Links()
	for _, link := range links {
		if isCiliums(link.Attrs().Name) {
			// It may have gone with its peer.
			_ = netlink.LinkDel(link)
			continue
		}
		for _, one := range filtersOf(link) {
			err = errors.Join(err, one.Remove(link))
		}
	}
	return err
}

func removeRules() (err error) {
	for family := range families {
		if hasRuleForLocal(family, 100) && !hasRuleForLocal(family, 0) {
			if err := putLocalFirst(family); err != nil {
				return err
			}
		}
		for _, rule := range rulesOf(family) {
			if isCiliumsRule(rule) {
				err = errors.Join(err, removeRule(family, rule))
			}
		}
		// The routes of tables 200 and 202 go with Cilium's links. An operator may have other routes in these tables.
		err = errors.Join(err, removeRoutes(routesIn(family, 2004)), removeRoutes(routesIn(family, 2005)))
	}
	return err
}

func removeFiles(order orders.CiliumLeftovers) (err error) {
	const cgroups = "/run/cilium/cgroupv2"
	notKept := func(paths ...string) []string {
		return slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(order.Kept, path) })
	}
	// Under a mount that stayed, the node's empty cgroups would be removed.
	for unix.Unmount(cgroups, unix.MNT_DETACH) == nil {
	}
	tables, _ := filepath.Glob("/sys/fs/bpf/tc/globals/cilium_*")
	for _, path := range append(tables, pinned, "/run/cilium", "/var/lib/cilium", "/etc/sysctl.d/99-zzz-override_cilium.held-by-cni-migrate") {
		// What a pod that still ends has mounted stays until the next boot.
		err = errors.Join(err, kernel.Ignore(os.RemoveAll(path), unix.EBUSY, unix.ENOTEMPTY, unix.EROFS))
	}
	err = errors.Join(err, kernel.Ignore(store.Remove(notKept(order.Files...)...), unix.EROFS))
	for _, folder := range []string{"/etc/cni/net.d", "/var/lib/rancher/k3s/agent/etc/cni/net.d"} {
		renamed, _ := filepath.Glob(folder + "/*.cilium_bak")
		for _, path := range notKept(renamed...) {
			if original := strings.TrimSuffix(path, ".cilium_bak"); store.Exists(original) {
				err = errors.Join(err, os.Remove(path))
			} else {
				err = errors.Join(err, os.Rename(path, original))
			}
		}
	}
	// Only if they are empty.
	for _, folder := range notKept("/sys/fs/bpf/tc/globals", "/sys/fs/bpf/tc", "/opt/cni/bin", "/opt/cni", "/etc/cni/net.d", "/etc/cni") {
		_ = unix.Rmdir(folder)
	}
	return err
}

// EmptyRawTable deletes the table that Cilium's first rule has made: iptables never deletes one. A kernel may lack nftables.
func (Node) EmptyRawTable(nothing) (nothing, error) {
	var conn nftables.Conn
	tables, _ := conn.ListTables()
	chains, unlisted := conn.ListChains()
	for _, table := range tables {
		isUsed := func(chain *nftables.Chain) bool {
			if chain.Table.Name != table.Name || chain.Table.Family != table.Family {
				return false
			}
			rules, err := conn.GetRules(table, chain)
			isPlain := (chain.Name == "PREROUTING" || chain.Name == "OUTPUT") && chain.Policy != nil && *chain.Policy == nftables.ChainPolicyAccept
			return err != nil || len(rules) > 0 || !isPlain
		}
		if table.Name != "raw" || table.Family != nftables.TableFamilyIPv4 && table.Family != nftables.TableFamilyIPv6 {
			continue
		}
		if sets, err := conn.GetSets(table); unlisted == nil && err == nil && len(sets) == 0 && !slices.ContainsFunc(chains, isUsed) {
			conn.DelTable(table)
		}
	}
	return nothing{}, conn.Flush()
}
