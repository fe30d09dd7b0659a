package openings

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
)

var (
	client  = netip.MustParseAddrPort("10.42.0.7:40000")
	service = netip.MustParseAddrPort("10.43.0.9:80")
	backend = netip.MustParseAddrPort("10.42.1.5:8080")
)

func step(what event, to netip.AddrPort) packet {
	return packet{identity: identity{6, 1}, event: what, from: client, to: to}
}

func TestAnOpeningGetsTheOutcomeThatItsClientHad(t *testing.T) {
	type at struct {
		event
		ms int
	}
	for wanted, steps := range map[string][]at{
		"answered":         {{asks, 1}, {asks, 2}, {answered, 3}, {reset, 4}},
		"late":             {{asks, 1}, {asks, 1001}, {answered, 1002}},
		"refused-at-first": {{asks, 1}, {refused, 2}, {asks, 1001}, {answered, 1002}},
		"refused":          {{asks, 1}, {refused, 2}, {asks, 1001}},
		"reset":            {{asks, 1}, {reset, 2}},
		"silent":           {{asks, 1}, {asks, 1001}},
		"unheard":          {{asks, 1}, {answered, 2}, {asks, 1001}, {answered, 1002}},
	} {
		table := newTable()
		for _, one := range steps {
			table.see(step(one.event, service), one.ms, false)
		}
		if table.settle(10_000, false); len(table.rows) != 1 || table.rows[0].Outcome != wanted || table.rows[0].Count != 1 {
			t.Errorf("%s: %+v", wanted, table.rows)
		}
	}
}

func TestSilenceIsNoOutcomeIfTheAnswerMayHaveBeenMissed(t *testing.T) {
	for name, prepare := range map[string]func(*table) int{
		"packets were lost":   func(table *table) int { table.blindMs = 200; return 10_000 },
		"the listening ended": func(*table) int { return 600 },
	} {
		table := newTable()
		table.see(step(asks, service), 100, false)
		if table.settle(prepare(table), true); len(table.rows) != 0 {
			t.Errorf("%s: %+v", name, table.rows[0])
		}
	}
}

func TestCiliumsDropNamesThePodBehindAService(t *testing.T) {
	table := newTable()
	table.see(step(asks, service), 100, false)
	table.seeDrops(fmt.Appendf(nil, "xx drop (Policy denied) flow 0x1 to endpoint 7, ifindex 9, file bpf_lxc.c:1, , identity 1->2: %s -> %s tcp SYN\n", client, backend), 200)
	table.settle(300, true)
	if row := table.rows[0]; row.Refuser != "Cilium: Policy denied" || row.Server != backend.Addr() || row.Called != service.Addr() {
		t.Errorf("%+v", row)
	}
}

func TestAPortScanDisplacesNoOtherClient(t *testing.T) {
	table := newTable()
	for port := range 2 * mostRows {
		table.add(requests.Opening{Client: client.Addr(), Port: port, Outcome: "refused"}, 1)
	}
	table.add(requests.Opening{Client: backend.Addr(), Outcome: "refused"}, 1)
	if len(table.rows) != mostRowsOfClient+1 || table.leftOut != 2*mostRows-mostRowsOfClient {
		t.Errorf("%d rows, and %d left out", len(table.rows), table.leftOut)
	}
}

func TestNoPacketIsTooShortToRead(t *testing.T) {
	for _, protocol := range []byte{1, 6, 17, 58} {
		for _, first := range []byte{0x40, 0x45, 0x4f, 0x60} {
			whole := slices.Repeat([]byte{first, 3, 0, 53, 0, 0, protocol, 0, 0, protocol}, 20)
			for length := range whole {
				read(whole[:length:length])
			}
		}
	}
	if _, counts := read(nil); counts {
		t.Error("nothing counts as a packet")
	}
}

func TestAQuestionToDNSSharesItsIdentityWithItsAnswer(t *testing.T) {
	message := func(flags, code byte, question string) (p packet) {
		p.to = netip.MustParseAddrPort("10.43.0.10:53")
		p.readUDP(append([]byte{1, 2, flags, code, 0, 1, 0, 0, 0, 0, 0, 0}, question...))
		return p
	}
	const address = "\x02db\x00\x00\x01\x00\x01"
	asked := message(0, 0, address)
	for code, wanted := range map[byte]event{0: answered, 2: dnsError, 3: answered, 5: dnsError} {
		if answer := message(0x80, code, address+"records"); answer.event != wanted || answer.identity != asked.identity {
			t.Errorf("code %d: %+v", code, answer)
		}
	}
	if root, loop := message(0, 0, "\x00\x00\x02\x00\x01"), message(0, 0, "\x011\x00\x00\x0d\x00\x01"); asked.event != asks || root.event+loop.event != "" {
		t.Errorf("%q, %q, %q", asked.event, root.event, loop.event)
	}
}

func TestOnlyDataThatWasSentAgainAndAgainIsAStall(t *testing.T) {
	hexOf := func(end netip.AddrPort) string {
		return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(end.Addr().AsSlice()), end.Port())
	}
	row := func(own, peer netip.AddrPort, state string, waiting, repeats int) string {
		return fmt.Sprintf("0: %s %s %s %08X:00000000 01:00000010 %08X 0\n", hexOf(own), hexOf(peer), state, waiting, repeats)
	}
	stalls, err := stallsIn(strings.NewReader(row(backend, netip.MustParseAddrPort("0.0.0.0:0"), "0A", 0, 0) +
		row(backend, client, "01", 6000, 4) + row(client, service, "04", 6000, 3) +
		row(client, backend, "01", 6000, 1) + row(client, backend, "02", 2, 5) + row(client, backend, "04", 1, 5)))
	if wanted := []stall{{client, backend}, {client, service}}; err != nil || !slices.Equal(stalls, wanted) {
		t.Errorf("%v, %v", stalls, err)
	}
}

func TestItHearsWhatBecomesOfRealConnections(t *testing.T) {
	nettest.OnNode(t, func() {
		nettest.Sh(t, `ip address add 192.0.2.1/32 dev lo; ip address add 2001:db8::1/128 dev lo
			iptables -A INPUT -p tcp -m multiport --dports 81,82 -j NFLOG --nflog-group 100 --nflog-prefix 'DROP by policy a/b'
			iptables -A INPUT -p tcp --dport 81 -j NFLOG --nflog-group 100
			iptables -A INPUT -p tcp -m multiport --dports 81,82 -j REJECT
			iptables -A INPUT -p tcp --dport 83 -j DROP`)
		server, err := net.Listen("tcp", ":80")
		nettest.Must(t, err)
		end, err := Listen()
		nettest.Must(t, err)
		if _, err := openRefusalLog(); err == nil || !strings.Contains(err.Error(), "another program reads it") {
			t.Errorf("a second reader of NFLOG: %v", err)
		}
		for _, to := range []string{"192.0.2.1:80", "192.0.2.1:81", "192.0.2.1:82", "192.0.2.1:83", "192.0.2.1:84", "[2001:db8::1]:85", "127.0.0.1:86"} {
			if conn, err := net.DialTimeout("tcp", to, silentAfterMs*time.Millisecond+time.Second/2); err == nil {
				conn.Close()
			}
		}
		answer := end()
		nettest.Must(t, server.Close())
		var heard []string
		for _, one := range answer.Openings {
			heard = append(heard, strings.TrimSpace(fmt.Sprintln(one.Port, one.Count, one.Outcome, one.Refuser)))
		}
		slices.Sort(heard)
		wanted := []string{"80 1 answered", "81 1 refused kube-router", "82 1 refused", "83 1 silent", "84 1 reset", "85 1 reset"}
		if !slices.Equal(heard, wanted) || len(answer.Problems) > 0 {
			t.Errorf("%q, %q", heard, answer.Problems)
		}
	})
}
