package kernel

import (
	"bytes"
	"crypto/rand"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// Ping asks once a second until it has an answer. from may be zero. The payload has at least 26 bytes.
func Ping(from, to netip.Addr, payloadBytes int, until time.Time) (isAnswered bool, err error) {
	network, question, answer := "ip4:1", icmp.Type(ipv4.ICMPTypeEcho), byte(ipv4.ICMPTypeEchoReply)
	if to.Is6() {
		network, question, answer = "ip6:58", ipv6.ICMPTypeEchoRequest, byte(ipv6.ICMPTypeEchoReply)
	}
	socket, err := net.ListenIP(network, &net.IPAddr{IP: from.AsSlice()})
	if err != nil {
		return false, err
	}
	defer func() { _ = socket.Close() }()
	mark := []byte(rand.Text())
	payload := append(make([]byte, max(0, payloadBytes-len(mark))), mark...)
	packet := make([]byte, len(payload)+128)
	for number := 1; time.Now().Before(until); number++ {
		echo, _ := (&icmp.Message{Type: question, Body: &icmp.Echo{ID: int(mark[0])<<8 | int(mark[1]), Seq: number, Data: payload}}).Marshal(nil)
		_, _ = socket.WriteTo(echo, &net.IPAddr{IP: to.AsSlice()})
		for err, length := socket.SetReadDeadline(time.Now().Add(time.Second)), 0; err == nil; {
			if length, _, err = socket.ReadFrom(packet); err == nil && packet[0] == answer && bytes.HasSuffix(packet[:length], mark) {
				return true, nil
			}
		}
	}
	return false, nil
}
