package kernel

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"cni-migrate/node-program/internal/errs"
)

// Ping asks once a second until it has an answer. from may be zero. The payload has at least 26 bytes.
// A packet that a route or a rule refuses is one without an answer.
func Ping(from, to netip.Addr, payloadBytes int, until time.Time) (isAnswered bool, err error) {
	network, question, answer := "ip4:1", icmp.Type(ipv4.ICMPTypeEcho), byte(ipv4.ICMPTypeEchoReply)
	if to.Is6() {
		network, question, answer = "ip6:58", ipv6.ICMPTypeEchoRequest, byte(ipv6.ICMPTypeEchoReply)
	}
	socket, err := net.ListenIP(network, &net.IPAddr{IP: from.AsSlice()})
	if err != nil {
		return false, fmt.Errorf("opening a socket to ping %s: %w", to, err)
	}
	defer socket.Close()
	mark := []byte(rand.Text())
	payload := append(make([]byte, max(0, payloadBytes-len(mark))), mark...)
	packet := make([]byte, len(payload)+128)
	var faults error
	for number := 1; time.Now().Before(until); number++ {
		echo, err := (&icmp.Message{Type: question, Body: &icmp.Echo{ID: int(mark[0])<<8 | int(mark[1]), Seq: number, Data: payload}}).Marshal(nil)
		if err != nil {
			return false, fmt.Errorf("encoding a ping: %w", err)
		}
		if _, err := socket.WriteTo(echo, &net.IPAddr{IP: to.AsSlice()}); errs.IsLocalFault(err) {
			faults = errors.Join(faults, err)
		}
		for err = socket.SetReadDeadline(time.Now().Add(time.Second)); err == nil; {
			var length int
			if length, _, err = socket.ReadFrom(packet); err == nil && packet[0] == answer && bytes.HasSuffix(packet[:length], mark) {
				return true, nil
			}
		}
		if errs.IsLocalFault(err) {
			return false, fmt.Errorf("waiting for the answer of %s: %w", to, err)
		}
	}
	return false, errs.Wrap(faults, "pinging %s", to)
}
