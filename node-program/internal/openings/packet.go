// Package openings notes how the connections that pass a node begin: who calls whom, and whether an answer comes.
// It only listens. docs/diagnose-and-verify.md has the limits.
package openings

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Pure: what a packet says about an opening.

// ProbeTTL tells our probes from the workloads' connections. Systems send with 64, 128 or 255, and no path is long enough to bring those near it.
const ProbeTTL = 180

const dnsPort = 53

// event is what a packet does to an opening. All but the first are outcomes of src/evidence/baseline/requests.ts.
type event string

const (
	asks        event = "asks"
	answered    event = "answered"
	reset       event = "reset"
	refused     event = "refused"
	unreachable event = "unreachable"
	dnsError    event = "dns-error"
)

// identity is what no NAT changes, so a question has the same on each interface, and shares it with its answer.
// Of TCP that is the first sequence number, and of DNS the id with the question.
type identity struct {
	protocol uint8
	number   uint64
}

// packet has the ends of the question, also if it is an ICMP error that quotes one. Those of other answers are not used.
type packet struct {
	identity
	event
	from, to netip.AddrPort
	isProbe  bool
}

var seed = maphash.MakeSeed()

// read reads a packet from its IP header on. Anybody may have written it, and its end may be cut off.
func read(data []byte) (p packet, counts bool) {
	from, to, rest := p.readIP(data)
	if len(rest) < 8 {
		return p, false
	}
	if p.protocol == unix.IPPROTO_ICMP || p.protocol == unix.IPPROTO_ICMPV6 {
		return readError(p.protocol, rest)
	}
	p.from, p.to = netip.AddrPortFrom(from, binary.BigEndian.Uint16(rest)), netip.AddrPortFrom(to, binary.BigEndian.Uint16(rest[2:]))
	switch p.protocol {
	case unix.IPPROTO_TCP:
		p.readTCP(rest)
	case unix.IPPROTO_UDP:
		p.readUDP(rest[8:])
	}
	return p, p.event != "" && !to.IsLoopback() && !to.IsMulticast()
}

func (p *packet) readIP(data []byte) (from, to netip.Addr, rest []byte) {
	var ttl byte
	switch {
	case len(data) >= 20 && data[0]>>4 == 4:
		ttl, p.protocol, rest = data[8], data[9], data[min(len(data), 4*max(5, int(data[0]&15))):]
		from, to = netip.AddrFrom4([4]byte(data[12:])), netip.AddrFrom4([4]byte(data[16:]))
	case len(data) >= 40 && data[0]>>4 == 6:
		ttl, p.protocol, rest = data[7], data[6], data[40:]
		from, to = netip.AddrFrom16([16]byte(data[8:])), netip.AddrFrom16([16]byte(data[24:]))
	}
	p.isProbe = ttl <= ProbeTTL && ttl > ProbeTTL-16
	return from, to, rest
}

func (p *packet) readTCP(header []byte) {
	const syn, rst, ack = 0x02, 0x04, 0x10
	if len(header) < 14 {
		return
	}
	acknowledged := uint64(binary.BigEndian.Uint32(header[8:]) - 1)
	switch header[13] & (syn | rst | ack) {
	case syn:
		p.event, p.number = asks, uint64(binary.BigEndian.Uint32(header[4:]))
	case syn | ack:
		p.event, p.number = answered, acknowledged
	case rst | ack:
		p.event, p.number = reset, acknowledged
	}
}

func (p *packet) readUDP(payload []byte) {
	const headerBytes, mostBytes, firstEphemeral = 12, 72, 32768
	const isResponse, serverFailure, refusal, hinfo = 0x80, 2, 5, 13
	payload = payload[:min(len(payload), mostBytes)]
	if p.from.Port() != dnsPort && p.to.Port() != dnsPort {
		// What goes to such a port is a late answer, or a traceroute.
		if p.to.Port() < firstEphemeral {
			p.event, p.number = asks, maphash.Bytes(seed, payload)
		}
		return
	}
	if len(payload) <= headerBytes {
		return
	}
	name, _, _ := bytes.Cut(payload[headerBytes:], []byte{0})
	// With the question's type.
	question := payload[headerBytes:min(len(payload), headerBytes+len(name)+3)]
	// CoreDNS asks for the root to test its upstream, twice a second while that is down, and for HINFO to find a loop. Nobody waits for these.
	if len(name) == 0 || bytes.HasSuffix(question, []byte{0, 0, hinfo}) {
		return
	}
	p.number = maphash.Bytes(seed, question) + uint64(binary.BigEndian.Uint16(payload))
	switch code := payload[3] & 15; {
	case payload[2]&isResponse == 0:
		p.event = asks
	case code == serverFailure || code == refusal:
		p.event = dnsError
	default:
		p.event = answered
	}
}

// readError reads "destination unreachable". A REJECT rule sends it with a code for the port, or for a prohibition.
func readError(protocol uint8, message []byte) (packet, bool) {
	const tooLarge = 4
	kind, code := message[0], message[1]
	isError, isRefusal := kind == 3 && code != tooLarge, code == 3 || code == 9 || code == 10 || code == 13
	if protocol == unix.IPPROTO_ICMPV6 {
		isError, isRefusal = kind == 1, code == 1 || code >= 4
	}
	if !isError {
		return packet{}, false
	}
	quoted, counts := read(message[8:])
	counts = counts && quoted.event == asks
	if quoted.event = unreachable; isRefusal {
		quoted.event = refused
	}
	return quoted, counts
}
