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

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// The files of a guard's folder. src/cluster/guard/save.sh writes the last three.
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
			addresses, unlisted := addressesOf(link)
			n.Addresses, err = append(n.Addresses, addresses...), errors.Join(err, unlisted)
		}
		if !isPods(name) {
			for _, one := range filtersOf(link) {
				n.Filters = append(n.Filters, one.String())
			}
		}
	}
	for family := range families {
		for _, rule := range rulesOf(family) {
			n.Rules = append(n.Rules, ruleText(family, rule))
		}
	}
	routes, unlisted := hostsRoutes()
	n.Routes, n.Pins = routes, pins()
	return n, errors.Join(err, unlisted)
}

// Save writes the node's network into the current folder, the guard's own.
func Save() error {
	now, err := readNetwork()
	text, unwritten := json.Marshal(now)
	if err := errors.Join(err, unwritten); err != nil {
		return err
	}
	return os.WriteFile(savedFile, text, 0o600)
}

func try(what string, err error) {
	if err != nil {
		fmt.Printf("failed: %s (%s)\n", what, strings.ReplaceAll(err.Error(), "\n", "; "))
	} else {
		fmt.Println("done:", what)
	}
}

// Restore prints `done: WHAT` or `failed: WHAT` for each change. Anything else stays as it is.
func Restore() error {
	restoreGuardedSysctls()
	var saved network
	if err := json.Unmarshal([]byte(store.Text(savedFile)), &saved); err != nil {
		return err
	}
	saved.restoreLinks()
	if store.Exists(holdsAgent) {
		saved.removeNewOnLinks()
		saved.removeNewRules()
	}
	// Routes last: they need their links up. With one, the kernel may have restored others.
	now, err := hostsRoutes()
	present := map[string]bool{}
	for _, one := range now {
		present[one.key()] = true
	}
	for _, one := range saved.Routes {
		if !present[one.key()] {
			try("put back the route "+one.Text, one.put())
		}
	}
	return err
}

func (saved network) restoreLinks() {
	for _, name := range saved.Up {
		if link, err := netlink.LinkByName(name); err == nil && link.Attrs().Flags&net.FlagUp == 0 {
			try("set "+name+" up", netlink.LinkSetUp(link))
		}
	}
	for _, one := range saved.Addresses {
		link, err := kernel.Link(one.Link)
		if err == nil {
			if found, _ := kernel.FindAddress(link, kernel.Addr(one.IP)); found != nil {
				continue
			}
			err = netlink.AddrAdd(link, &one.Addr)
		}
		try("give "+one.Link+" its address", err)
	}
}

// A pod's link always stays, with what is attached to it. No node is reached through it; a pod that loses it has no
// network until the pod is recreated; and an agent that starts again recognises it. So does a link that Cilium had before.
func (saved network) isLeftAlone(name string) bool {
	return isPods(name) || isCiliums(name) && slices.Contains(saved.Links, name)
}

func (saved network) removeNewOnLinks() {
	links, err := kernel.Links()
	if err != nil {
		try("list the links", err)
	}
	for _, link := range links {
		name := link.Attrs().Name
		// It may have gone with its peer.
		if saved.isLeftAlone(name) || !kernel.Has(name) {
			continue
		}
		// Where Cilium carried pods before, its links stay.
		if isCiliums(name) && !store.Exists(hadCilium) {
			try("delete "+name, netlink.LinkDel(link))
			continue
		}
		for _, one := range filtersOf(link) {
			if !slices.Contains(saved.Filters, one.String()) {
				try("remove Cilium's filter from "+name+" "+one.direction, one.Remove(link))
			}
		}
		if hasXDP(link) && !isCiliums(name) && !slices.Contains(saved.XDP, name) {
			flags := map[uint32]int{nl.XDP_ATTACHED_SKB: nl.XDP_FLAGS_SKB_MODE}[link.Attrs().Xdp.AttachMode]
			try("take the XDP program off "+name, netlink.LinkSetXdpFdWithFlags(link, -1, flags))
		}
	}
	for _, pin := range pins() {
		if !slices.Contains(saved.Pins, pin) && !saved.isLeftAlone(filepath.Base(filepath.Dir(pin))) {
			try("detach the program at "+pin, os.RemoveAll(pin))
		}
	}
}

func (saved network) removeNewRules() {
	for family, option := range families {
		if !hasRuleForLocal(family, 0) && slices.Contains(saved.Rules, ruleText(family, *ruleTo(family, 0, 255))) {
			err := putLocalFirst(family)
			if try("put the rule for local addresses first again ("+option+")", err); err != nil {
				continue
			}
		}
		for _, rule := range rulesOf(family) {
			if isCiliumsRule(rule) && !slices.Contains(saved.Rules, ruleText(family, rule)) {
				try(fmt.Sprintf("remove the rule %d (%s)", rule.Priority, option), removeRule(family, rule))
			}
		}
	}
}
