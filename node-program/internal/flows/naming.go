package flows

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

type kind int

const (
	outside kind = iota
	// here is a pod of this node, or a network behind one.
	here
	// there is a pod of another node.
	there
	ownNode
	otherNode
	group
)

func (k kind) isPod() bool { return k == here || k == there }

// namer gives an address its end in a table.
type namer struct {
	*table
	requests.Naming
	suffix *regexp.Regexp
	// By the length of an address: the pod ranges of all nodes, and of this one.
	cluster, subnet map[int]netip.Prefix
	// Those that lead to a pod, the narrowest first.
	routes []routed
}

type routed struct {
	to  netip.Prefix
	via string
}

const flannelFile = "/run/flannel/subnet.env"

var flannelRange = regexp.MustCompile(`(?m)^FLANNEL_(?:IPV6_)?(NETWORK|SUBNET)=(\S+)`)

func newNamer(t *table, naming requests.Naming, subnetFile string) (*namer, error) {
	suffix, err := regexp.Compile(naming.Suffix)
	if err != nil {
		return nil, fmt.Errorf("reading the suffix of pods' names: %w", err)
	}
	subnets, err := store.Text(subnetFile)
	if err != nil {
		return nil, err
	}
	n := &namer{table: t, Naming: naming, suffix: suffix, cluster: map[int]netip.Prefix{}, subnet: map[int]netip.Prefix{}}
	for _, found := range flannelRange.FindAllStringSubmatch(subnets, -1) {
		if prefix, err := netip.ParsePrefix(found[2]); err == nil {
			map[string]map[int]netip.Prefix{"NETWORK": n.cluster, "SUBNET": n.subnet}[found[1]][prefix.Addr().BitLen()] = prefix.Masked()
		}
	}
	if !n.subnet[32].IsValid() || len(naming.Own) == 0 {
		return nil, errors.New(subnetFile + " names no range")
	}
	return n, nil
}

func (n *namer) isDualStack() bool { return len(n.Own) > 1 }

func (n *namer) workload(name string) string { return n.suffix.ReplaceAllLiteralString(name, "") }

// readRoutes reads the routes that lead to a pod. After a failure, it keeps those that it had.
func (n *namer) readRoutes() error {
	all, err := kernel.Routes(netlink.FAMILY_ALL, unix.RT_TABLE_MAIN)
	if err != nil {
		return err
	}
	n.routes = nil
	for _, route := range all {
		if to, via := kernel.Prefix(route.Dst), n.pods[kernel.Addr(route.Gw)]; via != nil && to.Bits() > 0 {
			n.routes = append(n.routes, routed{to, n.workload(via.name)})
		}
	}
	slices.SortStableFunc(n.routes, func(a, b routed) int { return b.to.Bits() - a.to.Bits() })
	return nil
}

var (
	broadcast = netip.MustParseAddr("255.255.255.255")
	groups    = netip.MustParsePrefix("224.0.0.0/3")
)

func (n *namer) endOf(address netip.Addr) (string, kind) {
	subnet, at := n.subnet[address.BitLen()], "at:"+address.String()
	isHere := subnet.Contains(address)
	switch {
	case address == broadcast, isHere && address.Is4() && !subnet.Contains(address.Next()):
		return "group:broadcast", group
	case address.IsMulticast(), groups.Contains(address):
		return "group:" + address.String(), group
	case n.cluster[address.BitLen()].Contains(address):
		// The first two addresses of a node's range are its own.
		first := netip.PrefixFrom(address, subnet.Bits()).Masked().Addr()
		isNode := address == first || address == first.Next()
		switch {
		case isHere && (isNode || n.own[address]):
			return at, ownNode
		case isNode:
			return at, otherNode
		case !isHere:
			return at, there
		case n.pods[address] == nil:
			return at, here
		}
		return "pod:" + n.workload(n.pods[address].name), here
	case slices.Contains(n.Own, address), address.IsLoopback():
		if address.Is4() {
			return "at:" + n.Own[0].String(), ownNode
		}
		return "at:" + n.Own[len(n.Own)-1].String(), ownNode
	case slices.Contains(n.Nodes, address):
		return at, otherNode
	}
	for _, route := range n.routes {
		if route.to.Contains(address) {
			return networkOf(address) + ":" + route.via, here
		}
	}
	return networkOf(address), outside
}

// networkOf returns the end for an address outside: its /24, or of IPv6 a /48: what one customer gets.
func networkOf(address netip.Addr) string {
	bits := 48
	if address.Is4() {
		bits = 24
	}
	return "net:" + netip.PrefixFrom(address, bits).Masked().String()
}

// splitNetwork parts an end from the pod that it is behind.
func splitNetwork(end string) (network, behind string) {
	address, rest, _ := strings.Cut(end, "/")
	if bits, behind, isBehind := strings.Cut(rest, ":"); isBehind && strings.HasPrefix(end, "net:") {
		return address + "/" + bits, behind
	}
	return end, ""
}

// everywhere puts all networks of its family in the place of one.
func everywhere(end string) string {
	network, _ := splitNetwork(end)
	switch {
	case !strings.HasPrefix(end, "net:"):
		return end
	case strings.HasSuffix(network, "/24"):
		return "net:0.0.0.0/0" + end[len(network):]
	case strings.HasSuffix(network, "/48"):
		return "net:::/0" + end[len(network):]
	}
	return end
}

func protocolText(protocol int, address netip.Addr) string {
	if address.Is4() {
		return strconv.Itoa(protocol)
	}
	if protocol == unix.IPPROTO_ICMPV6 {
		protocol = unix.IPPROTO_ICMP
	}
	return strconv.Itoa(protocol) + "v6"
}
