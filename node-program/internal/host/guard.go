package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// The files of a guard's folder. src/changes/guard/save.sh writes the last three.
const savedFile, holdsAgent, hadCilium, savedSysctls = "network", "holds-agent", "had-cilium", "sysctls"

// network is what a guard knows of a node. The first three are restored. By the others it tells what Cilium has added.
type network struct {
	Up                               []string
	Addresses                        []address
	Routes                           []route
	Links, Filters, XDP, Pins, Rules []string
}

func hasXDP(link netlink.Link) bool { return link.Attrs().Xdp != nil && link.Attrs().Xdp.Attached }

func readNetwork() (n network, err error) {
	links, err := kernel.Links()
	for _, link := range links {
		name := link.Attrs().Name
		if n.Links = append(n.Links, name); link.Attrs().Flags&net.FlagUp != 0 {
			n.Up = append(n.Up, name)
		}
		if hasXDP(link) {
			n.XDP = append(n.XDP, name)
		}
		if !isPassing(name) {
			addresses, listErr := addressesOf(link)
			n.Addresses, err = append(n.Addresses, addresses...), errors.Join(err, listErr)
		}
		if !isPods(name) {
			filters, listErr := filtersOf(link)
			err = errors.Join(err, listErr)
			for _, one := range filters {
				n.Filters = append(n.Filters, one.String())
			}
		}
	}
	rulesErr := inEachFamily(func(family int) error {
		rules, err := kernel.Rules(family)
		for _, rule := range rules {
			n.Rules = append(n.Rules, ruleText(family, rule))
		}
		return err
	})
	var routesErr, pinsErr error
	n.Routes, routesErr = hostsRoutes()
	n.Pins, pinsErr = pins()
	return n, errors.Join(err, rulesErr, routesErr, pinsErr)
}

// Save writes the node's network into the current folder, the guard's own.
func Save() error {
	now, err := readNetwork()
	if err != nil {
		return err
	}
	text, err := json.Marshal(now)
	if err != nil {
		return fmt.Errorf("encoding the node's network: %w", err)
	}
	return os.WriteFile(savedFile, text, 0o600)
}

// hasFailed prints a line if something has failed, and tells whether it has.
func hasFailed(what string, err error) bool {
	if err != nil {
		fmt.Printf("failed: %s (%s)\n", what, errs.OneLine(err))
	}
	return err != nil
}

// report prints how a change has ended.
func report(what string, err error) {
	if !hasFailed(what, err) {
		fmt.Println("done:", what)
	}
}

// Restore restores what Save has written. It prints `done: WHAT` for each change, and `failed: WHAT` for each change or read
// that fails, and goes on. Anything else stays as it is.
func Restore() error {
	sysctls, err := store.Text(savedSysctls)
	hasFailed("read the saved sysctls", err)
	restoreSysctls(slices.Collect(strings.Lines(sysctls)), report)
	text, err := os.ReadFile(savedFile)
	if err != nil {
		return err
	}
	var saved network
	if err := json.Unmarshal(text, &saved); err != nil {
		return fmt.Errorf("reading the saved network: %w", err)
	}
	var wait ipv6Wait
	saved.restoreLinks(&wait)
	if isHolding, err := store.Exists(holdsAgent); !hasFailed("see whether to remove what is Cilium's", err) && isHolding {
		saved.removeNewOnLinks()
		saved.removeNewRules()
	}
	// Routes last: they need their links up. With one, the kernel may have restored others.
	now, err := hostsRoutes()
	hasFailed("list the routes", err)
	present := map[string]bool{}
	for _, one := range now {
		present[one.key()] = true
	}
	for _, one := range saved.Routes {
		if !present[one.key()] {
			report("put back the route "+one.Text, wait.around(one.put))
		}
	}
	return nil
}

func (saved network) restoreLinks(wait *ipv6Wait) {
	for _, name := range saved.Up {
		if link, err := kernel.FindLink(name); !hasFailed("set "+name+" up", err) && link != nil && link.Attrs().Flags&net.FlagUp == 0 {
			report("set "+name+" up", kernel.SetUp(link))
		}
	}
	for _, one := range saved.Addresses {
		link, err := kernel.Link(one.Link)
		if err == nil {
			// If it can't be seen, it is added all the same.
			if found, err := kernel.FindAddress(link, kernel.Addr(one.IP)); !hasFailed("look for the address of "+one.Link, err) && found != nil {
				continue
			}
			// JSON gives every address 16 bytes, of which the kernel would read the first four.
			one.Broadcast = one.Broadcast.To4()
			err = wait.around(func() error { return errs.Ignore(netlink.AddrAdd(link, &one.Addr), unix.EEXIST) })
		}
		report("give "+one.Link+" its address", err)
	}
}

// isLeftAlone tells whether a link stays, with what is attached to it. A pod's always does: no node is reached through it; a pod
// that loses it has no network until the pod is recreated; and an agent that starts again recognises it. So does a link that Cilium had before.
func (saved network) isLeftAlone(name string) bool {
	return isPods(name) || isCiliums(name) && slices.Contains(saved.Links, name)
}

func (saved network) removeNewOnLinks() {
	links, err := kernel.Links()
	hasFailed("list the links", err)
	// Where Cilium carried pods before, or may have, its links stay.
	keepsLinks, err := store.Exists(hadCilium)
	keepsLinks = hasFailed("see whether Cilium carried pods before", err) || keepsLinks
	for _, link := range links {
		name := link.Attrs().Name
		if saved.isLeftAlone(name) {
			continue
		}
		// It may have gone with its peer.
		if isThere, err := kernel.Has(name); !hasFailed("look for "+name, err) && !isThere {
			continue
		}
		if isCiliums(name) && !keepsLinks {
			report("delete "+name, kernel.DeleteLink(link))
		} else {
			saved.removeNewPrograms(link)
		}
	}
	all, err := pins()
	hasFailed("list Cilium's pinned programs", err)
	for _, pin := range all {
		if !slices.Contains(saved.Pins, pin) && !saved.isLeftAlone(filepath.Base(filepath.Dir(pin))) {
			report("detach the program at "+pin, os.RemoveAll(pin))
		}
	}
}

func (saved network) removeNewPrograms(link netlink.Link) {
	name := link.Attrs().Name
	filters, err := filtersOf(link)
	hasFailed("list the filters of "+name, err)
	for _, one := range filters {
		if !slices.Contains(saved.Filters, one.String()) {
			report("remove Cilium's filter from "+name+" "+one.direction, one.remove())
		}
	}
	if hasXDP(link) && !isCiliums(name) && !slices.Contains(saved.XDP, name) {
		flags := map[uint32]int{nl.XDP_ATTACHED_SKB: nl.XDP_FLAGS_SKB_MODE}[link.Attrs().Xdp.AttachMode]
		report("take the XDP program off "+name, netlink.LinkSetXdpFdWithFlags(link, -1, flags))
	}
}

func (saved network) removeNewRules() {
	for family, option := range families {
		rules, err := kernel.Rules(family)
		if hasFailed("list the rules ("+option+")", err) {
			continue
		}
		if !hasRuleForLocal(rules, 0) && slices.Contains(saved.Rules, ruleText(family, *ruleTo(family, 0, 255))) {
			err := putLocalFirst(family)
			if report("put the rule for local addresses first again ("+option+")", err); err != nil {
				continue
			}
		}
		for _, rule := range rules {
			if isCiliumsRule(rule) && !slices.Contains(saved.Rules, ruleText(family, rule)) {
				report(fmt.Sprintf("remove the rule %d (%s)", rule.Priority, option), removeRule(family, rule))
			}
		}
	}
}
