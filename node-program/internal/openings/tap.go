package openings

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// tap gets the beginnings of packets from all interfaces of the node, before any rule or program can drop them.
// The kernel writes them to a ring, so a packet costs no system call and wakes nobody: packet(7).
type tap struct {
	socket, next int
	ring         []byte
}

// A frame has room for an ICMP error of IPv6 with the question to DNS that it quotes.
const frameBytes, frames, blockBytes = 256, 16384, 1 << 16

// filter passes SYNs, resets, DNS and "destination unreachable". It reads from the IP header on, and keeps that one's length in X.
func filter() []unix.SockFilter {
	const (
		loadByte, loadHalf = unix.BPF_LD | unix.BPF_B, unix.BPF_LD | unix.BPF_H
		equals, hasBits    = unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JSET
		// linux/filter.h: SKF_AD_OFF + SKF_AD_PROTOCOL
		etherType = 0xfffff000
		// Places in the list.
		ipv6, protocol, udp, icmp, icmp6, pass, skip = 7, 10, 13, 18, 21, 24, 25
	)
	// yes and no are where it goes on. 0 is the next place.
	steps := []struct {
		code    uint16
		k       uint32
		yes, no int
	}{
		{code: loadHalf | unix.BPF_ABS, k: etherType},
		{code: equals, k: unix.ETH_P_IP, no: ipv6},
		{code: loadHalf | unix.BPF_ABS, k: 6},
		{code: hasBits, k: 0x1fff, yes: skip},
		{code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH},
		{code: loadByte | unix.BPF_ABS, k: 9},
		{code: unix.BPF_JMP | unix.BPF_JGE, yes: protocol},
		ipv6: {code: equals, k: unix.ETH_P_IPV6, no: skip},
		{code: unix.BPF_LDX | unix.BPF_IMM, k: 40},
		{code: loadByte | unix.BPF_ABS, k: 6},
		protocol: {code: equals, k: unix.IPPROTO_TCP, no: udp},
		{code: loadByte | unix.BPF_IND, k: 13},
		{code: hasBits, k: 0x06, yes: pass, no: skip},
		udp: {code: equals, k: unix.IPPROTO_UDP, no: icmp},
		{code: loadHalf | unix.BPF_IND},
		{code: equals, k: dnsPort, yes: pass},
		{code: loadHalf | unix.BPF_IND, k: 2},
		{code: equals, k: dnsPort, yes: pass, no: skip},
		icmp: {code: equals, k: unix.IPPROTO_ICMP, no: icmp6},
		{code: loadByte | unix.BPF_IND},
		{code: equals, k: 3, yes: pass, no: skip},
		icmp6: {code: equals, k: unix.IPPROTO_ICMPV6, no: skip},
		{code: loadByte | unix.BPF_IND},
		{code: equals, k: 1, no: skip},
		pass: {code: unix.BPF_RET, k: frameBytes},
		skip: {code: unix.BPF_RET},
	}
	program := make([]unix.SockFilter, len(steps))
	for at, step := range steps {
		program[at] = unix.SockFilter{Code: step.code, K: step.k, Jt: uint8(max(0, step.yes-at-1)), Jf: uint8(max(0, step.no-at-1))}
	}
	return program
}

func openTap() (*tap, error) {
	// Without a protocol, it gets nothing until it is bound.
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening a packet socket: %w", err)
	}
	t, program := &tap{socket: socket}, filter()
	size := unix.TpacketReq{Block_size: blockBytes, Block_nr: frames * frameBytes / blockBytes, Frame_size: frameBytes, Frame_nr: frames}
	err = errors.Join(
		unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}),
		unix.SetsockoptInt(socket, unix.SOL_PACKET, unix.PACKET_VERSION, unix.TPACKET_V2),
		unix.SetsockoptTpacketReq(socket, unix.SOL_PACKET, unix.PACKET_RX_RING, &size))
	if err == nil {
		t.ring, err = unix.Mmap(socket, 0, frames*frameBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err == nil {
		all := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
		err = unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: all})
	}
	if err != nil {
		return nil, fmt.Errorf("preparing a packet socket: %w", errors.Join(err, unix.Close(socket)))
	}
	return t, nil
}

// drain visits what has come, and returns how many packets found the ring full. It reads one ring at most, which limits its cost.
func (t *tap) drain(visit func(data []byte, atMs int, isOutgoing bool)) (lost int, _ error) {
	for range frames {
		frame := t.ring[t.next*frameBytes:][:frameBytes]
		header := (*unix.Tpacket2Hdr)(unsafe.Pointer(&frame[0]))
		if atomic.LoadUint32(&header.Status)&unix.TP_STATUS_USER == 0 {
			break
		}
		link := (*unix.RawSockaddrLinklayer)(unsafe.Pointer(&frame[unix.SizeofTpacket2Hdr]))
		visit(frame[header.Net:][:header.Snaplen], int(header.Sec)*1000+int(header.Nsec/1e6), link.Pkttype == unix.PACKET_OUTGOING)
		atomic.StoreUint32(&header.Status, unix.TP_STATUS_KERNEL)
		t.next = (t.next + 1) % frames
	}
	counted, err := unix.GetsockoptTpacketStats(t.socket, unix.SOL_PACKET, unix.PACKET_STATISTICS)
	return int(counted.Drops), errs.Wrap(err, "asking how many packets were lost")
}
