package flows

import (
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"
)

// Pure: connections of this node's pods that Cilium passes on, and that no server accepts. No counter and no drop shows them.
//
// At every level of aggregation, Cilium traces a connection's first packet in each direction, and each one with new flags
// (bpf/lib/conntrack.h). It prints an ICMP error without the ports that it is about, and kernels limit their rate.
// So a firewall's REJECT counts as no answer, as its DROP does.

// src/traffic/flows/unanswered.ts knows these reasons.
const noAnswer, reset = "!No_answer", "!Reset"

const (
	// answerWithinS leaves time for a second SYN. A later answer still counts.
	answerWithinS  = 3
	mostUnanswered = 500
)

type socket struct {
	netip.AddrPort
	protocol int
}

// opening is what was heard of a client's socket. Each CPU has its own buffer of events, so an answer may be heard first.
type opening struct {
	// server is not valid until the question is heard.
	server              netip.AddrPort
	atS                 int
	isAnswered, isReset bool
}

func (l *listener) openingOf(client netip.AddrPort, protocol int) *opening {
	if l.openings == nil {
		l.openings = map[socket]*opening{}
	}
	at := socket{client, protocol}
	if l.openings[at] == nil {
		l.openings[at] = &opening{atS: l.nowS}
	}
	return l.openings[at]
}

func (l *listener) hearOpening(line string, p packet) {
	switch {
	case p.protocol != unix.IPPROTO_TCP && p.protocol != unix.IPPROTO_UDP:
	case strings.Contains(line, " state reply "):
		if l.pods[p.to.Addr()] != nil {
			one, isReset := l.openingOf(p.to, p.protocol), strings.Contains(line, " RST")
			one.isAnswered, one.isReset = one.isAnswered || !isReset, one.isReset || isReset
		}
	case l.pods[p.from.Addr()] == nil:
	// Of UDP only the first packet: Cilium traces later ones and their answers at different times.
	case strings.Contains(line, " SYN") && !strings.Contains(line, " ACK"), p.protocol == unix.IPPROTO_UDP && strings.Contains(line, " state new "):
		one := l.openingOf(p.from, p.protocol)
		one.server, one.atS = p.to, l.nowS
	}
}

// noteUnanswered adds those to the table whose time is over. isWhole: no event was lost, which could have been an answer.
func (l *listener) noteUnanswered(isWhole bool) {
	if !isWhole {
		l.openings = nil
	}
	for client, one := range l.openings {
		if l.nowS-one.atS < answerWithinS {
			continue
		}
		delete(l.openings, client)
		if !one.server.IsValid() || one.isAnswered {
			continue
		}
		f, _, serverKind := l.flowOf(client.Addr(), one.server, client.protocol)
		if _, hasWorked := l.asWorked(f); !hasWorked || serverKind == group {
			continue
		}
		// The address tells whether that pod still runs.
		if strings.HasPrefix(f.server, "pod:") {
			f.server = "at:" + one.server.Addr().String()
		}
		if f.front = noAnswer; one.isReset {
			f.front = reset
		}
		l.add(f, seenAt(one.atS, one.server.Addr(), serverKind))
	}
}

// makeRoomForUnanswered takes it from the client that has most. So these rows displace no drop, and a scan only its own rows.
func (l *watcherLimits) makeRoomForUnanswered(t *table, f flow) {
	count, largest := 0, f.client
	for client, rows := range l.unanswered {
		if count += len(rows); len(rows) > len(l.unanswered[largest]) {
			largest = client
		}
	}
	if rows := l.unanswered[largest]; count >= mostUnanswered {
		t.isCrowded = true
		delete(t.flows, rows[0])
		if l.unanswered[largest] = rows[1:]; len(rows) == 1 {
			delete(l.unanswered, largest)
		}
	}
	l.unanswered[f.client] = append(l.unanswered[f.client], f)
}
