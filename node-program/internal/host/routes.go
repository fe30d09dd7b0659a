package host

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// route is the kernel's own message, as `ip route save` keeps it, so nothing is lost that no library knows.
// A network manager may make an interface anew. So the message has no indexes, and Links has their names.
type route struct {
	Text    string
	Message []byte
	Links   []string
}

// rtaNexthopID is RTA_NH_ID of linux/rtnetlink.h.
const rtaNexthopID = 30

// isPassing matches the links of pods and tunnels, whose routes come and go with them.
var isPassing = regexp.MustCompile(`^(cilium_|lxc|veth|cni|flannel)`).MatchString

// indexesIn finds the interfaces of a message. It clears the flags that only tell a state.
func indexesIn(message []byte) (indexes [][]byte) {
	attributes := message[unix.SizeofRtMsg:]
	if index := kernel.Attribute(attributes, unix.RTA_OIF); index != nil {
		indexes = append(indexes, index)
	}
	for hops := kernel.Attribute(attributes, unix.RTA_MULTIPATH); len(hops) >= unix.SizeofRtNexthop; {
		hops[2] &= unix.RTNH_F_ONLINK
		indexes = append(indexes, hops[4:8])
		hops = hops[min(len(hops), max(unix.SizeofRtNexthop, (int(binary.NativeEndian.Uint16(hops))+3)&^3)):]
	}
	return indexes
}

func readRoute(message []byte, names map[int]string) (r route, isHosts bool) {
	header, attributes := *nl.DeserializeRtMsg(message), message[unix.SizeofRtMsg:]
	table := kernel.Attribute(attributes, unix.RTA_TABLE)
	all, err := nl.ParseRouteAttr(attributes)
	if err != nil || len(table) != 4 || header.Flags&unix.RTM_F_CLONED != 0 ||
		slices.Contains([]uint8{unix.RTN_LOCAL, unix.RTN_BROADCAST, unix.RTN_ANYCAST, unix.RTN_MULTICAST}, header.Type) ||
		slices.Contains([]uint32{unix.RT_TABLE_LOCAL, 200, 202, 2004, 2005}, binary.NativeEndian.Uint32(table)) {
		return r, false
	}
	header.Flags &= unix.RTNH_F_ONLINK
	r.Message = slices.Clone(header.Serialize())
	for _, one := range all {
		// A nexthop object goes when its link is down. The message has its gateway too.
		if kind := one.Attr.Type; kind != unix.RTA_CACHEINFO && kind != unix.RTA_EXPIRES && (kind != rtaNexthopID || len(indexesIn(message)) == 0) {
			r.Message = append(r.Message, nl.NewRtAttr(int(kind), one.Value).Serialize()...)
		}
	}
	r.Text = "default"
	if to, has := netip.AddrFromSlice(kernel.Attribute(attributes, unix.RTA_DST)); has {
		r.Text = netip.PrefixFrom(to, int(header.Dst_len)).String()
	}
	if via, has := netip.AddrFromSlice(kernel.Attribute(attributes, unix.RTA_GATEWAY)); has {
		r.Text += " via " + via.String()
	}
	for _, index := range indexesIn(r.Message) {
		name := names[int(binary.NativeEndian.Uint32(index))]
		r.Links, r.Text = append(r.Links, name), r.Text+" dev "+name
		clear(index)
	}
	if number := binary.NativeEndian.Uint32(table); number != unix.RT_TABLE_MAIN {
		r.Text += fmt.Sprint(" table ", number)
	}
	return r, !slices.ContainsFunc(r.Links, func(name string) bool { return name == "" || isPassing(name) })
}

// hostsRoutes lists the node's own routes. Those without a gateway come first: the others need them.
func hostsRoutes() (routes []route, err error) {
	links, err := kernel.Links()
	if err != nil {
		return nil, err
	}
	names := map[int]string{}
	for _, link := range links {
		names[link.Attrs().Index] = link.Attrs().Name
	}
	messages, err := kernel.Whole(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETROUTE, unix.NLM_F_DUMP)
		request.AddData(&nl.RtMsg{})
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWROUTE)
	})
	var further []route
	for _, message := range messages {
		if one, isHosts := readRoute(message, names); isHosts && families[int(message[0])] != "" {
			if len(one.Links) == 1 && kernel.Attribute(message[unix.SizeofRtMsg:], unix.RTA_GATEWAY) == nil {
				routes = append(routes, one)
			} else {
				further = append(further, one)
			}
		}
	}
	return append(routes, further...), errs.Wrap(err, "listing the routes")
}

func (r route) key() string { return fmt.Sprint(string(r.Message), r.Links) }

func (r route) put() error {
	message := slices.Clone(r.Message)
	for at, index := range indexesIn(message) {
		link, err := kernel.Link(r.Links[at])
		if err != nil {
			return err
		}
		binary.NativeEndian.PutUint32(index, uint32(link.Attrs().Index))
	}
	// Each link has a route to its link-local addresses, and one must not take another's place.
	how := unix.NLM_F_REPLACE
	if to, _ := netip.AddrFromSlice(kernel.Attribute(message[unix.SizeofRtMsg:], unix.RTA_DST)); to.Is6() && to.IsLinkLocalUnicast() {
		how = unix.NLM_F_APPEND
	}
	request := nl.NewNetlinkRequest(unix.RTM_NEWROUTE, unix.NLM_F_CREATE|unix.NLM_F_ACK|how)
	request.AddRawData(message)
	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return errs.Wrap(errs.Ignore(err, unix.EEXIST), "writing it")
}

type address struct {
	Link string
	netlink.Addr
}

// addressesOf lists the node's own addresses on an interface.
// It leaves out those that may belong to another server by now, such as kube-vip's: one with a prefix of /32 or /128 beside a
// wider one on its link. The node's own address is the wide one, or the only one, or has a lifetime from DHCP.
func addressesOf(link netlink.Link) (own []address, err error) {
	for family := range families {
		all, listErr := kernel.Addresses(link, family)
		err = errors.Join(err, listErr)
		all = slices.DeleteFunc(all, func(one netlink.Addr) bool { return one.Scope != unix.RT_SCOPE_UNIVERSE })
		isNarrow := func(one netlink.Addr) bool {
			return kernel.Prefix(one.IPNet).IsSingleIP() && one.Flags&unix.IFA_F_PERMANENT != 0
		}
		hasWide := slices.ContainsFunc(all, func(one netlink.Addr) bool { return !isNarrow(one) })
		for _, one := range all {
			if !hasWide || !isNarrow(one) {
				own = append(own, address{link.Attrs().Name, netlink.Addr{IPNet: one.IPNet, Peer: one.Peer, Broadcast: one.Broadcast}})
			}
		}
	}
	return own, err
}
