package flows

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"testing"

	"cni-migrate/node-program/internal/requests"
)

func listening() *listener {
	limits := newWatcherLimits(requests.WatchList{Worked: []requests.Worked{
		{Client: "pod:shop/web", Server: "at", Protocol: "6", Port: 9100},
		{Client: "pod:shop/web", Server: "at", Protocol: "17", Port: 53},
		{Client: "pod:shop/web", Server: "pod:shop/db", Protocol: "6", Port: 5432},
		{Client: "pod:shop/db", Server: "at", Protocol: "6", Port: 9100},
		{Client: "at", Server: "pod:shop/db", Protocol: "6", Port: 5432},
	}})
	return &listener{watcherLimits: limits, nowS: 100, asked: map[question]uint16{}, namer: &namer{
		table:   newTable(limits, "pod 10.42.0.5 shop/web-0 1 a a\npod 10.42.0.6 shop/db-0 1 b b\n"),
		Naming:  requests.Naming{Own: []netip.Addr{addressIn("192.168.77.11")}},
		suffix:  regexp.MustCompile(`-0$`),
		cluster: map[int]netip.Prefix{32: netip.MustParsePrefix("10.42.0.0/16")},
		subnet:  map[int]netip.Prefix{32: netip.MustParsePrefix("10.42.0.0/24")},
	}}
}

// traced is a line as TraceNotify.DumpInfo of Cilium 1.20 prints it.
func traced(point, state, packet string) string {
	return fmt.Sprintf("-> %s flow 0x9d35cd53 , identity 28389->1 state %s ifindex 0 orig-ip 0.0.0.0: %s", point, state, packet)
}

func unansweredRows(l *listener) (rows []string) {
	for f, seen := range l.flows {
		if !f.isAnswered {
			rows = append(rows, fmt.Sprint(f.client, " ", f.server, " ", f.port, " ", f.front, " ", seen.lastS))
		}
	}
	return rows
}

func TestUnanswered(t *testing.T) {
	syn := traced("stack", "new", "10.42.0.5:40000 -> 192.168.77.11:9100 tcp SYN")
	reply := func(flags string) string {
		return traced("endpoint 7", "reply", "192.168.77.11:9100 -> 10.42.0.5:40000 tcp "+flags)
	}
	const silent = "pod:shop/web at:192.168.77.11 9100 !No_answer 100"
	const datagram = "10.42.0.5:40000 -> 10.42.1.9:53 udp"
	for name, one := range map[string]struct{ lines, want []string }{
		"DROP":                      {[]string{syn}, []string{silent}},
		"REJECT":                    {[]string{syn, traced("endpoint 7", "related", "192.168.77.11 -> 10.42.0.5 icmp DestinationUnreachable(HostAdminProhibited)")}, []string{silent}},
		"a closed port":             {[]string{syn, reply("ACK, RST")}, []string{"pod:shop/web at:192.168.77.11 9100 !Reset 100"}},
		"an answer":                 {[]string{syn, reply("SYN, ACK")}, nil},
		"an answer on another CPU":  {[]string{reply("SYN, ACK"), syn}, nil},
		"a reset after an answer":   {[]string{syn, reply("SYN, ACK"), reply("ACK, RST")}, nil},
		"an answer by a Service":    {[]string{syn, traced("endpoint 7", "reply", "10.43.0.9:80 -> 10.42.0.5:40000 tcp SYN, ACK")}, nil},
		"an answer to another port": {[]string{syn, traced("endpoint 7", "reply", "192.168.77.11:9100 -> 10.42.0.5:39999 tcp ACK")}, []string{silent}},
		"an open connection":        {[]string{traced("stack", "new", "10.42.0.5:40000 -> 192.168.77.11:9100 tcp ACK")}, nil},
		"a flow that never worked":  {[]string{traced("stack", "new", "10.42.0.5:40000 -> 192.168.77.11:9101 tcp SYN")}, nil},
		"a node's probe":            {[]string{traced("endpoint 8", "new", "10.42.0.1:40000 -> 10.42.0.6:5432 tcp SYN")}, nil},
		"a pod of this node":        {[]string{traced("endpoint 8", "new", "10.42.0.5:40000 -> 10.42.0.6:5432 tcp SYN")}, []string{"pod:shop/web at:10.42.0.6 5432 !No_answer 100"}},
		"a first datagram":          {[]string{traced("overlay", "new", datagram)}, []string{"pod:shop/web at:10.42.1.9 53 !No_answer 100"}},
		"a later datagram":          {[]string{traced("overlay", "established", datagram)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			l := listening()
			for _, line := range one.lines {
				l.hear(line)
			}
			l.nowS += 2
			if l.noteUnanswered(true); unansweredRows(l) != nil {
				t.Errorf("after 2 s: %q", unansweredRows(l))
			}
			l.nowS++
			if l.noteUnanswered(true); !slices.Equal(unansweredRows(l), one.want) || len(l.openings) > 0 {
				t.Errorf("got %q and %d openings, want %q", unansweredRows(l), len(l.openings), one.want)
			}
		})
	}

	t.Run("lost events", func(t *testing.T) {
		l := listening()
		l.hear(syn)
		l.noteUnanswered(false)
		l.nowS += 10
		if l.noteUnanswered(true); unansweredRows(l) != nil {
			t.Errorf("got %q", unansweredRows(l))
		}
	})

	t.Run("a scan displaces only its own rows", func(t *testing.T) {
		l := listening()
		l.hear(syn)
		l.nowS += 10
		l.noteUnanswered(true)
		for at := range 3000 {
			l.hear(traced("overlay", "new", fmt.Sprintf("10.42.0.6:%d -> 10.42.%d.%d:9100 tcp SYN", 30000+at, 1+at/100, 2+at%100)))
		}
		l.nowS += 10
		l.noteUnanswered(true)
		l.hear("xx drop (Policy denied) flow 0x1 to endpoint 7, ifindex 9, file bpf_lxc.c:1, , identity 1->2: 10.42.0.6:4000 -> 10.42.1.2:9100 tcp SYN")
		rows := unansweredRows(l)
		if !slices.Contains(rows, silent) || !slices.Contains(rows, "pod:shop/db at:10.42.1.2 9100 !Policy_denied 120") || len(rows) != mostUnanswered+1 {
			t.Errorf("%d rows, or one is missing", len(rows))
		}
		if !l.isCrowded || l.leftOut > 0 {
			t.Errorf("crowded: %t, left out: %d", l.isCrowded, l.leftOut)
		}
	})
}
