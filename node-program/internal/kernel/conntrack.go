package kernel

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"github.com/ti-mo/conntrack"
	"github.com/ti-mo/netfilter"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// Tracked is a TCP connection in conntrack. Its server sees Peer as the client, and is itself Backend.
type Tracked struct {
	Client, Server, Peer, Backend netip.AddrPort
	Mark                          uint32
	// IsOpen: it is established, and in no zone of somebody else.
	IsOpen bool
}

const established = 3

// ListTracked reads the TCP connections of both families.
func ListTracked() ([]Tracked, error) {
	socket, err := conntrack.Dial(nil)
	if err != nil {
		return nil, fmt.Errorf("opening conntrack: %w", err)
	}
	defer socket.Close()
	flows, err := socket.Dump(nil)
	var all []Tracked
	for _, flow := range flows {
		if flow.ProtoInfo.TCP == nil {
			continue
		}
		forth, back := flow.TupleOrig, flow.TupleReply
		all = append(all, Tracked{
			Client:  netip.AddrPortFrom(forth.IP.SourceAddress, forth.Proto.SourcePort),
			Server:  netip.AddrPortFrom(forth.IP.DestinationAddress, forth.Proto.DestinationPort),
			Peer:    netip.AddrPortFrom(back.IP.DestinationAddress, back.Proto.DestinationPort),
			Backend: netip.AddrPortFrom(back.IP.SourceAddress, back.Proto.SourcePort),
			Mark:    flow.Mark,
			IsOpen:  flow.ProtoInfo.TCP.State == established && flow.Status.Assured() && flow.Zone == 0 && forth.Zone == 0 && back.Zone == 0,
		})
	}
	return all, errs.Wrap(err, "listing conntrack's connections")
}

// Tracker writes into conntrack. The library that reads it can't ask for a translation.
type Tracker struct{ *netlink.Conn }

// OpenTracker opens a socket, which the caller must close.
func OpenTracker() (Tracker, error) {
	socket, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	return Tracker{socket}, errs.Wrap(err, "opening conntrack")
}

// linux/netfilter/nfnetlink_conntrack.h
const (
	messageNew, messageDelete                         = 0, 2
	ctaTupleOrig, ctaTupleReply, ctaStatus            = 1, 2, 3
	ctaProtoinfo, ctaNatSrc, ctaTimeout, ctaMark      = 4, 6, 7, 8
	ctaNatDst, ctaTupleIP, ctaTupleProto, ctaNatProto = 13, 1, 2, 3
)

func nested(kind uint16, children ...netfilter.Attribute) netfilter.Attribute {
	return netfilter.Attribute{Type: kind, Nested: true, Children: children}
}
func plain(kind uint16, data ...byte) netfilter.Attribute {
	return netfilter.Attribute{Type: kind, Data: data}
}
func portOf(kind uint16, end netip.AddrPort) netfilter.Attribute {
	return plain(kind, netfilter.Uint16Bytes(end.Port())...)
}

func tuple(kind uint16, from, to netip.AddrPort) netfilter.Attribute {
	source := uint16(1)
	if from.Addr().Is6() {
		source = 3
	}
	return nested(kind,
		nested(ctaTupleIP, plain(source, from.Addr().AsSlice()...), plain(source+1, to.Addr().AsSlice()...)),
		nested(ctaTupleProto, plain(1, unix.IPPROTO_TCP), portOf(2, from), portOf(3, to)))
}

func translation(kind uint16, to netip.AddrPort) netfilter.Attribute {
	least := uint16(1)
	if to.Addr().Is6() {
		least = 4
	}
	return nested(kind, plain(least, to.Addr().AsSlice()...), nested(ctaNatProto, portOf(1, to), portOf(2, to)))
}

func request(message netfilter.MessageType, flags netlink.HeaderFlags, entry Tracked, more ...netfilter.Attribute) (netlink.Message, error) {
	encoded, err := netfilter.MarshalNetlink(netfilter.Header{
		SubsystemID: netfilter.NFSubsysCTNetlink, MessageType: message, Family: netfilter.ProtoFamily(FamilyOf(entry.Client.Addr())),
		Flags: netlink.Request | netlink.Acknowledge | flags,
	}, append([]netfilter.Attribute{tuple(ctaTupleOrig, entry.Client, entry.Server)}, more...))
	return encoded, errs.Wrap(err, "encoding the entry")
}

// Put adds an established connection, unless either direction is known. It deletes old first, unless that is zero.
// Both are one system call, so a process that is killed loses no connection.
func (tracker Tracker) Put(old, entry Tracked) error {
	message, err := insertion(entry)
	messages := []netlink.Message{message}
	if err == nil && old != (Tracked{}) {
		message, err = request(messageDelete, 0, old)
		messages = []netlink.Message{message, messages[0]}
	}
	if err == nil {
		_, err = tracker.SendMessages(messages)
	}
	if err == nil {
		for range messages {
			_, answerErr := tracker.Receive()
			err = errors.Join(err, errs.Ignore(answerErr, unix.ENOENT, unix.EEXIST))
		}
	}
	return errs.Wrap(err, "telling conntrack of %s to %s", entry.Client, entry.Server)
}

func insertion(entry Tracked) (netlink.Message, error) {
	// conntrack has not seen its sequence numbers: SACK_PERM and BE_LIBERAL, as a value and as a mask.
	const liberal = 0x0a
	attributes := []netfilter.Attribute{
		tuple(ctaTupleReply, entry.Server, entry.Client),
		plain(ctaStatus, netfilter.Uint32Bytes(uint32(conntrack.StatusSeenReply|conntrack.StatusAssured|conntrack.StatusConfirmed))...),
		plain(ctaTimeout, netfilter.Uint32Bytes(86400)...),
		plain(ctaMark, netfilter.Uint32Bytes(entry.Mark)...),
		nested(ctaProtoinfo, nested(1, plain(1, established), plain(4, liberal, liberal), plain(5, liberal, liberal))),
	}
	if entry.Peer != entry.Client {
		attributes = append(attributes, translation(ctaNatSrc, entry.Peer))
	}
	if entry.Backend != entry.Server {
		attributes = append(attributes, translation(ctaNatDst, entry.Backend))
	}
	return request(messageNew, netlink.Create|netlink.Excl, entry, attributes...)
}
