package kernel

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// Connection is an entry of conntrack, of any protocol. The ends are as those of Tracked.
type Connection struct {
	Protocol                      int
	Client, Server, Peer, Backend netip.AddrPort
	Status                        conntrack.Status
	// IsOpen: it is established. Of a protocol without states, packets have passed both ways in the last minutes.
	IsOpen bool
}

// Attribute returns the value of an attribute in a netlink message, or nil if there is none.
func Attribute(attributes []byte, kind uint16) []byte {
	for len(attributes) >= 4 {
		length := int(binary.NativeEndian.Uint16(attributes))
		if length < 4 || length > len(attributes) {
			break
		}
		if binary.NativeEndian.Uint16(attributes[2:])&nl.NLA_TYPE_MASK == kind {
			return attributes[4:length]
		}
		attributes = attributes[min(len(attributes), (length+3)&^3):]
	}
	return nil
}

var withPorts = []int{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP, unix.IPPROTO_DCCP, unix.IPPROTO_UDPLITE}

func readTuple(tuple []byte) (protocol int, from, to netip.AddrPort) {
	addresses, ports := Attribute(tuple, ctaTupleIP), Attribute(tuple, ctaTupleProto)
	if number := Attribute(ports, 1); len(number) == 1 {
		protocol = int(number[0])
	}
	end := func(which uint16) netip.AddrPort {
		address, isIPv4 := netip.AddrFromSlice(Attribute(addresses, 1+which))
		if !isIPv4 {
			address, _ = netip.AddrFromSlice(Attribute(addresses, 3+which))
		}
		if port := Attribute(ports, 2+which); len(port) == 2 && slices.Contains(withPorts, protocol) {
			return netip.AddrPortFrom(address, binary.BigEndian.Uint16(port))
		}
		return netip.AddrPortFrom(address, 0)
	}
	return protocol, end(0), end(1)
}

// EachConnection visits the entries of conntrack, and holds one at a time. The libraries hold all, which takes 100 MB or more in a flood.
// It does not repeat a dump during which entries came and went: they always do.
func EachConnection(visit func(Connection)) error {
	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
	request.AddData(&nl.Nfgenmsg{})
	err := request.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(message []byte) bool {
		var one Connection
		attributes := message[nl.SizeofNfgenmsg:]
		one.Protocol, one.Client, one.Server = readTuple(Attribute(attributes, ctaTupleOrig))
		_, one.Backend, one.Peer = readTuple(Attribute(attributes, ctaTupleReply))
		if status := Attribute(attributes, ctaStatus); len(status) == 4 && one.Client.Addr().IsValid() {
			one.Status = conntrack.Status(binary.BigEndian.Uint32(status))
			// Both attributes have the number 1: that of TCP, and its state.
			state := Attribute(Attribute(Attribute(attributes, ctaProtoinfo), 1), 1)
			one.IsOpen = one.Status.Assured() && (one.Protocol != unix.IPPROTO_TCP || slices.Equal(state, []byte{established}))
			visit(one)
		}
		return true
	})
	return errs.Wrap(errs.Ignore(err, nl.ErrDumpInterrupted), "conntrack lists no connections")
}
