package host

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// login is the operator's SSH connection, as the node sees it. It is zero if that is not known.
type login struct {
	Client netip.Addr
	Server netip.AddrPort
}

var (
	sshConnection = regexp.MustCompile(`(?:^|\x00)SSH_CONNECTION=(\S+) \d+ (\S+) (\d+)`)
	parentLine    = regexp.MustCompile(`(?m)^PPid:\s*(\d+)`)
)

// ownLogin also asks the parents of this process, because sudo drops the variable.
func ownLogin() (own login, isKnown bool) {
	for process := "self"; process != "0"; {
		environment, err := os.ReadFile("/proc/" + process + "/environ")
		if words := sshConnection.FindStringSubmatch(string(environment)); err == nil && words != nil {
			client, clientErr := netip.ParseAddr(words[1])
			server, serverErr := netip.ParseAddr(words[2])
			port, portErr := strconv.ParseUint(words[3], 10, 16)
			own = login{client.Unmap().WithZone(""), netip.AddrPortFrom(server.Unmap().WithZone(""), uint16(port))}
			return own, clientErr == nil && serverErr == nil && portErr == nil
		}
		status, err := os.ReadFile("/proc/" + process + "/status")
		parent := parentLine.FindSubmatch(status)
		if err != nil || parent == nil {
			break
		}
		process = string(parent[1])
	}
	return own, false
}

// attempts are the operator's tries to log in since the last one that was answered. A node can't try its own SSH from outside.
// But a packet socket sees a SYN before tc and netfilter drop it, and the answer only if that gets past them.
type attempts struct {
	lock        sync.Mutex
	first, last time.Time
}

// inVain tells for how long the operator has tried.
func (a *attempts) inVain() time.Duration {
	a.lock.Lock()
	defer a.lock.Unlock()
	return a.last.Sub(a.first)
}

// listen counts until the process ends. Where it can't, the guard judges by the node's way out alone.
func (l login) listen() *attempts {
	seen := &attempts{}
	if l.Client.IsValid() {
		go func() { errs.Warn(errs.Wrap(l.count(seen), "listening for the operator's logins")) }()
	}
	return seen
}

func (l login) count(seen *attempts) error {
	everyProtocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	socket, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, int(everyProtocol))
	if err != nil {
		return fmt.Errorf("opening a packet socket: %w", err)
	}
	defer unix.Close(socket)
	filter := synsOf(l.Server)
	if err := unix.SetsockoptSockFprog(socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}); err != nil {
		return fmt.Errorf("attaching a filter: %w", err)
	}
	for packet := make([]byte, headersBytes); ; {
		length, err := unix.Read(socket, packet)
		if err := errs.Ignore(err, unix.EINTR); err != nil {
			return fmt.Errorf("reading a packet: %w", err)
		}
		from, to, flags := segmentOf(packet[:max(0, length)])
		seen.lock.Lock()
		if flags == syn && from.Addr() == l.Client && to == l.Server {
			if seen.last = time.Now(); seen.first.IsZero() {
				seen.first = seen.last
			}
		} else if flags == syn|ack && from == l.Server && to.Addr() == l.Client {
			seen.first, seen.last = time.Time{}, time.Time{}
		}
		seen.lock.Unlock()
	}
}

const syn, ack, headersBytes = 0x02, 0x10, 80

// synsOf returns a filter that passes what may be a SYN from or to the server's port.
func synsOf(server netip.AddrPort) []unix.SockFilter {
	const load, ifEqual = unix.BPF_LD | unix.BPF_IND, unix.BPF_JMP | unix.BPF_JEQ
	skipIPHeader := unix.SockFilter{Code: unix.BPF_LDX | unix.BPF_B | unix.BPF_MSH}
	if server.Addr().Is6() {
		skipIPHeader = unix.SockFilter{Code: unix.BPF_LDX | unix.BPF_IMM, K: 40}
	}
	return []unix.SockFilter{
		skipIPHeader,
		{Code: load | unix.BPF_B, K: 13},
		{Code: unix.BPF_JMP | unix.BPF_JSET, K: syn, Jf: 5},
		{Code: load | unix.BPF_H, K: 0},
		{Code: ifEqual, K: uint32(server.Port()), Jt: 2},
		{Code: load | unix.BPF_H, K: 2},
		{Code: ifEqual, K: uint32(server.Port()), Jf: 1},
		{Code: unix.BPF_RET, K: headersBytes},
		{Code: unix.BPF_RET},
	}
}

// segmentOf reads an IP packet. Of TCP's flags it returns SYN and ACK, and none for another protocol.
func segmentOf(packet []byte) (from, to netip.AddrPort, flags byte) {
	var source, target netip.Addr
	var tcp []byte
	switch {
	case len(packet) >= 40 && packet[0]>>4 == 4 && packet[9] == unix.IPPROTO_TCP:
		source, target = netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:]))
		tcp = packet[min(len(packet), 4*int(packet[0]&0xf)):]
	case len(packet) >= 40 && packet[0]>>4 == 6 && packet[6] == unix.IPPROTO_TCP:
		source, target, tcp = netip.AddrFrom16([16]byte(packet[8:])), netip.AddrFrom16([16]byte(packet[24:])), packet[40:]
	}
	if len(tcp) < 14 {
		return from, to, 0
	}
	return netip.AddrPortFrom(source, binary.BigEndian.Uint16(tcp)), netip.AddrPortFrom(target, binary.BigEndian.Uint16(tcp[2:])), tcp[13] & (syn | ack)
}
