package openings

import (
	"cmp"
	"net/netip"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/requests"
)

// Pure: from packets to rows of openings that are alike.

const (
	// resentAfterMs: a question passes all interfaces of a node in less, and TCP repeats it after a second.
	resentAfterMs = 500
	// settledAfterMs outlasts the pauses between the first SYNs of one connection.
	settledAfterMs = 4500
	// silentAfterMs: when the listening ends, a younger question may still get its answer.
	silentAfterMs = 2000
	// newRowAfterMs parts failures that have a pause between them, because each series may have its own reason.
	newRowAfterMs = 5000

	mostOpen, mostRows, mostRowsOfClient = 50_000, 5000, 500

	kubeRouter = "kube-router"
)

// opening is one attempt to connect, or one question to DNS.
type opening struct {
	// first is the question as it reached this node, and last as it was last seen.
	first, last     packet
	firstMs, lastMs int
	// isPassedOn: its first packet was last seen on its way out of an interface.
	isPassedOn, isResent, isAnswered bool
	// isUnheard: it was sent again after an answer had passed this node.
	isUnheard bool
	failure   event
	refuser   string
}

func (one *opening) outcome() string {
	switch {
	case one.isAnswered && one.failure == refused:
		return "refused-at-first"
	case one.isUnheard:
		return "unheard"
	case one.isAnswered && one.isResent:
		return "late"
	case one.isAnswered:
		return string(answered)
	}
	return string(cmp.Or(one.failure, "silent"))
}

// drop is what Cilium has said of a client's socket.
type drop struct {
	reason string
	to     netip.AddrPort
	atMs   int
}

// share gives each client room of its own, for what works and for what fails. So a port scan displaces nothing.
type share struct {
	client     netip.Addr
	isAnswered bool
}

type table struct {
	open  map[identity]*opening
	drops map[netip.AddrPort]drop
	// podAt has the last pod of this node that had each address.
	podAt map[netip.Addr]string
	rows  []*requests.Opening
	// latest finds the newest row by all but its count and its times.
	latest map[requests.Opening]*requests.Opening
	taken  map[share]int
	// blindMs is when packets were last lost, among which an answer may have been.
	blindMs, leftOut int
}

func newTable() *table {
	return &table{
		open: map[identity]*opening{}, drops: map[netip.AddrPort]drop{}, podAt: map[netip.Addr]string{},
		latest: map[requests.Opening]*requests.Opening{}, taken: map[share]int{},
	}
}

// openingOf returns nil if there is no room.
func (t *table) openingOf(question packet, atMs int) *opening {
	one := t.open[question.identity]
	if one == nil && len(t.open) >= mostOpen {
		t.leftOut++
	} else if one == nil {
		one = &opening{first: question, last: question, firstMs: atMs, lastMs: atMs}
		t.open[question.identity] = one
	}
	return one
}

// see notes a packet on an interface.
func (t *table) see(p packet, atMs int, isOutgoing bool) {
	one := t.open[p.identity]
	// An error may quote what no interface has seen: other UDP than DNS, and what the node itself has sent.
	if p.event == asks || p.event == refused || p.event == unreachable {
		one = t.openingOf(p, atMs)
	}
	switch {
	case one == nil:
	case p.event == asks:
		if atMs-one.lastMs > resentAfterMs {
			one.isResent, one.isUnheard = true, one.isAnswered
		}
		if one.lastMs = atMs; !one.isResent {
			one.last, one.isPassedOn = p, isOutgoing
		}
	case p.event == answered:
		one.isAnswered = true
	case !one.isAnswered:
		one.failure = p.event
	}
}

// seeRefused notes a packet that kube-router has logged. That is after a Service's address was replaced by a pod's.
func (t *table) seeRefused(p packet, atMs int) {
	if p.event != asks {
		return
	}
	if one := t.openingOf(p, atMs); one != nil {
		one.last, one.failure, one.refuser = p, refused, kubeRouter
	}
}

// settle moves the openings that have been quiet for so long into the rows. With isLast, also all that have an outcome.
func (t *table) settle(nowMs int, isLast bool) {
	for id, one := range t.open {
		if nowMs-one.lastMs < settledAfterMs && !isLast {
			continue
		}
		delete(t.open, id)
		isSilent := !one.isAnswered && one.failure == ""
		if dropped, isDropped := t.drops[one.last.from]; isDropped && isSilent {
			one.last.to, one.refuser, one.isPassedOn = dropped.to, dropped.reason, false
		} else if isSilent && (one.firstMs <= t.blindMs || nowMs-one.firstMs < silentAfterMs) {
			continue
		}
		t.add(one.row(), one.firstMs)
	}
	for from, dropped := range t.drops {
		if nowMs-dropped.atMs > 2*settledAfterMs {
			delete(t.drops, from)
		}
	}
}

func (one *opening) row() requests.Opening {
	protocol := "tcp"
	if one.first.protocol == unix.IPPROTO_UDP {
		protocol = "udp"
	}
	return requests.Opening{
		Client: one.first.from.Addr(), SeenAs: one.last.from.Addr(), Protocol: protocol,
		Called: one.first.to.Addr(), CalledPort: int(one.first.to.Port()), Server: one.last.to.Addr(), Port: int(one.last.to.Port()),
		Outcome: one.outcome(), Refuser: one.refuser, IsPassedOn: one.isPassedOn, IsProbe: one.first.isProbe,
	}
}

func (t *table) add(like requests.Opening, atMs int) {
	like.Pod = t.podAt[like.Client]
	isAnswered := like.Outcome == string(answered)
	row := t.latest[like]
	if row == nil || !isAnswered && atMs-row.LastMs > newRowAfterMs {
		own, all := share{like.Client, isAnswered}, share{isAnswered: isAnswered}
		if t.taken[own] < mostRowsOfClient && t.taken[all] < mostRows {
			t.taken[own]++
			t.taken[all]++
			row = new(like)
			row.FirstMs, t.latest[like], t.rows = atMs, row, append(t.rows, row)
		} else if row == nil {
			t.leftOut++
			return
		}
	}
	row.Count, row.FirstMs, row.LastMs = row.Count+1, min(row.FirstMs, atMs), max(row.LastMs, atMs)
}
