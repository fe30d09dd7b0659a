package handover

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// What the node's own network needs for both to work: two interfaces with the pods' gateway address, rules, and a fence.

const router = "cilium_host"

// pingRule returns the rule for a table that only the node's own pings look at, so they can try the tunnel before anything depends on it.
func pingRule() *netlink.Rule {
	rule := netlink.NewRule()
	rule.Family, rule.Priority, rule.IifName, rule.IPProto, rule.Table = netlink.FAMILY_V4, 197, "lo", unix.IPPROTO_ICMP, 197
	return rule
}

func named(name string) netlink.LinkAttrs {
	attributes := netlink.NewLinkAttrs()
	attributes.Name = name
	return attributes
}

// addIfMissing makes an interface, unless the node has one of its name.
func addIfMissing(link netlink.Link) (isNew bool, err error) {
	if isThere, err := kernel.Has(link.Attrs().Name); isThere || err != nil {
		return false, err
	}
	return true, errs.Wrap(netlink.LinkAdd(link), "making %s", link.Attrs().Name)
}

// makeRouter makes Cilium's interface for the node, with the pods' gateway address.
// Left alone, the agent takes a random address of the node's range, which a pod may have. It keeps one in scope link, and of
// IPv6 a global one. Once Cilium has carried pods, it remembers the address in the API.
func (node *Node) makeRouter() error {
	pair := netlink.NewVeth(named(router))
	pair.PeerName = "cilium_net"
	if _, err := addIfMissing(pair); err != nil {
		return err
	}
	link, linkErr := kernel.Link(router)
	peer, peerErr := kernel.Link(pair.PeerName)
	decided, err := store.Text(node.state.Decision)
	if err := errors.Join(linkErr, peerErr, err); err != nil {
		return err
	}
	for _, family := range node.settings.Families {
		scope := netlink.SCOPE_UNIVERSE
		if family.Router.Is4() && requests.Network(decided) != requests.Cilium {
			scope = netlink.SCOPE_LINK
		}
		if err := kernel.GiveAddress(link, kernel.Host(family.Router), scope); err != nil {
			return err
		}
	}
	return errors.Join(kernel.AddRule(pingRule()), kernel.SetUp(peer), kernel.SetUp(link))
}

// makeRouterGlobal gives the gateway address the scope that Cilium would: masquerading takes no address in scope link.
// Another address stands in meanwhile, because an interface without any loses its routes.
func (node *Node) makeRouterGlobal() error {
	link, err := kernel.Link(router)
	if err != nil {
		return err
	}
	family := node.settings.Families[0]
	give := func(address netip.Addr) error {
		return kernel.GiveAddress(link, kernel.Host(address), netlink.SCOPE_UNIVERSE)
	}
	found, err := kernel.FindAddress(link, family.Router)
	if err == nil && (found == nil || found.Scope != int(netlink.SCOPE_UNIVERSE)) {
		err = errs.InOrder(
			func() error { return give(family.Own.Addr()) },
			func() error { return kernel.TakeAddress(link, family.Router) },
			func() error { return give(family.Router) },
		)
	}
	if err != nil {
		return err
	}
	return kernel.TakeAddress(link, family.Own.Addr())
}

// looseBridge turns off rp_filter. Under Cilium the packets of a pod on the bridge come from there, and the route back is another.
var looseBridge = kernel.Sysctl{Name: "bridge", Key: kernel.RPFilter(pods.Bridge), Value: "0"}

// makeBridge makes flannel's bridge, which its plugin does only for a new pod. A fixed MAC address does not change with the ports.
func (node *Node) makeBridge() error {
	attributes := named(pods.Bridge)
	attributes.MTU = node.settings.FlannelMTU
	isNew, err := addIfMissing(&netlink.Bridge{LinkAttrs: attributes})
	if err != nil {
		return err
	}
	bridge, err := kernel.Link(pods.Bridge)
	if err != nil {
		return err
	}
	if isNew {
		err = errs.Wrap(netlink.LinkSetHardwareAddr(bridge, bridge.Attrs().HardwareAddr), "fixing the MAC address of %s", pods.Bridge)
	}
	for _, family := range node.settings.Families {
		err = errors.Join(err, kernel.GiveAddress(bridge, netip.PrefixFrom(family.Router, family.Own.Bits()), netlink.SCOPE_UNIVERSE))
	}
	return errors.Join(err, looseBridge.Hold(), kernel.SetUp(bridge))
}

// rules returns those that do what Cilium does by marks, which kube-router disturbs.
func (node *Node) rules() (rules []kernel.Rule) {
	for _, family := range node.settings.Families {
		rules = append(rules,
			// Cilium knows the node's own packets, such as the kubelet's probes, by a mark.
			// Until the keeper has added its skips, kube-router accepts them before Cilium's rule sets it.
			kernel.Rule{
				IsIPv6: family.Router.Is6(), Table: "mangle", Chain: "POSTROUTING",
				Match:  "-o " + router + " -m addrtype --src-type LOCAL -m mark --mark 0/0xf00",
				Target: fmt.Sprintf("MARK --set-xmark %#x/0xf00", hostMark),
			},
			// The node may send a pod's packet to another pod without masquerading it: for a Service with
			// externalTrafficPolicy: Local, or a host port. Cilium would hand over the answer directly, untranslated.
			// Its own rule for this needs the identity mark, which is off.
			kernel.Rule{
				IsIPv6: family.Router.Is6(), Table: "nat", Chain: "POSTROUTING",
				Match:  fmt.Sprintf("-s %s -o %s -m conntrack --ctstate DNAT", family.Own, router),
				Target: fmt.Sprint("SNAT --to-source ", family.Router),
			})
	}
	return rules
}

const hostMark = 0xc00

func (node *Node) addRules() error { return errs.Each(node.rules(), kernel.Rule.Ensure) }

// fence returns the filter that keeps the tunnel's packets from leaving in clear text.
// With WireGuard, Cilium's program on the uplink takes the tunnel's packets to be encrypted. An agent that starts may have its
// tunnel before that program. This filter stands behind it.
func (node *Node) fence() kernel.Filter {
	// TC_ACT_UNSPEC: the next filter decides.
	const next = 0xffffffff
	return kernel.Filter{Parent: netlink.HANDLE_MIN_EGRESS, Handle: 0xc2, Priority: 3, Protocol: unix.ETH_P_IP, Program: node.withoutTunnel(next)}
}

// withoutTunnel returns a program that drops whole UDP packets to the tunnel's port, and has this verdict for all others.
func (node *Node) withoutTunnel(verdict uint32) []unix.SockFilter {
	// SKF_NET_OFF: offsets are from the IP header. SKF_AD_OFF: the frame's protocol.
	const ip, protocol = 0xfff00000, 0xfffff000
	const byteAt, wordAt = unix.BPF_LD | unix.BPF_ABS | unix.BPF_B, unix.BPF_LD | unix.BPF_ABS | unix.BPF_H
	const ifEqual, ifAnyBit = unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JSET
	return []unix.SockFilter{
		{Code: wordAt, K: protocol},
		{Code: ifEqual, K: unix.ETH_P_IP, Jf: 7},
		{Code: byteAt, K: ip + 9},
		{Code: ifEqual, K: unix.IPPROTO_UDP, Jf: 5},
		// A later fragment has no port.
		{Code: wordAt, K: ip + 6},
		{Code: ifAnyBit, K: 0x1fff, Jt: 3},
		{Code: wordAt, K: ip + 22},
		{Code: ifEqual, K: uint32(node.settings.Fence.Port), Jf: 1},
		{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_SHOT)},
		{Code: unix.BPF_RET, K: verdict},
	}
}

func (node *Node) raiseFence() error {
	if node.settings.Fence.Port == 0 {
		return nil
	}
	uplink, err := kernel.Link(node.settings.Fence.Device)
	if err != nil {
		return err
	}
	fence := node.fence()
	filters, err := kernel.Filters(uplink, fence.Parent)
	if slices.ContainsFunc(filters, fence.Is) {
		return nil
	}
	return errors.Join(err, kernel.AddQueue(uplink), fence.Put(uplink))
}

func (node *Node) removeFence() error {
	if node.settings.Fence.Port == 0 {
		return nil
	}
	uplink, err := kernel.FindLink(node.settings.Fence.Device)
	if uplink == nil {
		return err
	}
	return node.fence().Remove(uplink)
}
