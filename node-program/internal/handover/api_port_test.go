package handover

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
)

func dial(address string) error {
	connection, err := net.DialTimeout("tcp", address, 200*time.Millisecond)
	if err != nil {
		return err
	}
	return connection.Close()
}

func TestAMutedPortRefusesNobody(t *testing.T) {
	nettest.Enter(t)
	nettest.Sh(t, "ip link set lo up")
	queues := nettest.Sh(t, "tc qdisc show dev lo")
	if err := errors.Join(muteAPIPort(), muteAPIPort()); err != nil {
		t.Fatal(err)
	}
	if err, isOfNet := errors.AsType[net.Error](dial("127.0.0.1:6444")); !isOfNet || !err.Timeout() {
		t.Errorf("the closed port answered: %v", err)
	}
	if err := dial("127.0.0.1:6443"); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("another port did not refuse: %v", err)
	}

	// A K3s that dies must still reset its open connections.
	listener, err := net.Listen("tcp", "127.0.0.1:6444")
	if err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", "127.0.0.1:6444")
	if err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(server.(*net.TCPConn).SetLinger(0), server.Close(), listener.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("an open connection was not reset: %v", err)
	}

	if err := errors.Join(unmuteAPIPort(), unmuteAPIPort()); err != nil {
		t.Fatal(err)
	}
	if err := dial("127.0.0.1:6444"); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("the port stays muted: %v", err)
	}
	if left := nettest.Sh(t, "tc qdisc show dev lo"); left != queues {
		t.Errorf("lo keeps %s", left)
	}
}

func TestFiltersOfOthersStayOnTheLoopback(t *testing.T) {
	nettest.Enter(t)
	nettest.Sh(t, "tc qdisc add dev lo clsact && tc filter add dev lo ingress pref 7 bpf da bytecode '1,6 0 0 0'")
	if err := errors.Join(muteAPIPort(), unmuteAPIPort()); err != nil {
		t.Fatal(err)
	}
	if left := nettest.Sh(t, "tc filter show dev lo ingress; tc filter show dev lo egress"); !strings.Contains(left, "pref 7") || strings.Contains(left, "pref 197") {
		t.Errorf("lo has %s", left)
	}
}
