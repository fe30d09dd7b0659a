package flows

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/requests"
)

// Pure: what the lines of `cilium-dbg monitor --numeric` add to a table.
//
//	-> endpoint 7 flow 0x1 , identity 1->2 state reply ifindex lxc0 orig-ip 10.42.0.9: 10.43.0.9:80 -> 10.42.1.5:4000 tcp SYN, ACK
//	xx drop (Policy denied) flow 0x1 to endpoint 7, ifindex 9, file bpf_lxc.c:1, , identity 1->2: 10.42.1.5:4000 -> 10.42.0.9:80 tcp SYN

// protocols are those that the monitor names. All others count as 0.
var protocols = map[string]int{"icmp": unix.IPPROTO_ICMP, "igmp": unix.IPPROTO_IGMP, "tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP, "sctp": unix.IPPROTO_SCTP}

const forged = "!Invalid_source_ip"

type packet struct {
	from, to netip.AddrPort
	// origin is the source before a translation.
	origin   netip.Addr
	protocol int
}

type question struct {
	from netip.AddrPort
	to   netip.Addr
}

type listener struct {
	*namer
	*watcherLimits
	// senderAt names the pod behind an interface.
	senderAt func(index int) string
	nowS     int
	// The ports that questions had, lately and before that. An answer through a Service has the Service's.
	asked, askedBefore map[question]uint16
	openings           map[socket]*opening
}

func (l *listener) forgetQuestions() { l.asked, l.askedBefore = map[question]uint16{}, l.asked }

func (l *listener) readEnd(text string) (end netip.AddrPort, isKnown bool) {
	end, err := netip.ParseAddrPort(text)
	if err != nil {
		end = netip.AddrPortFrom(addressIn(text), 0)
	}
	address := end.Addr()
	return end, address.Is4() || l.isDualStack() && address.Zone() == "" && !address.Is4In6() && (address.IsGlobalUnicast() || address.IsMulticast())
}

func (l *listener) readPacket(line string) (p packet, counts bool) {
	words := append(strings.Fields(line), "", "", "")
	at := 3 + slices.Index(words[3:], "->")
	if at < 3 {
		return p, false
	}
	from, hasFrom := l.readEnd(words[at-1])
	to, hasTo := l.readEnd(words[at+1])
	p = packet{from, to, from.Addr(), protocols[words[at+2]]}
	if origin, has := l.readEnd(strings.TrimSuffix(words[at-2], ":")); has && words[at-3] == "orig-ip" && !origin.Addr().IsUnspecified() {
		p.origin = origin.Addr()
	}
	return p, hasFrom && hasTo && p.protocol != unix.IPPROTO_IGMP && (p.protocol != unix.IPPROTO_ICMP || strings.HasPrefix(words[at+3], "Echo"))
}

func containsAny(line string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(line, part) })
}

var lostLine = regexp.MustCompile(`^CPU \d+: Lost `)

// hear adds a line to the table. It returns false if the line says that events were lost.
func (l *listener) hear(line string) (isWhole bool) {
	if strings.HasPrefix(line, "-> ") {
		l.hearTrace(line)
	} else if strings.HasPrefix(line, "xx drop (") {
		l.hearDrop(line)
	}
	return !strings.HasPrefix(line, "CPU ") || !lostLine.MatchString(line)
}

func (l *listener) hearTrace(line string) {
	p, counts := l.readPacket(line)
	if !counts {
		return
	}
	if l.hearOpening(line, p); strings.Contains(line, " RST") {
		return
	}
	if !strings.Contains(line, " state reply ") {
		l.asked[question{p.from, p.to.Addr()}] = p.to.Port()
		return
	}
	server := p.from
	if strings.HasPrefix(line, "-> endpoint ") {
		server = netip.AddrPortFrom(p.origin, cmp.Or(l.asked[question{p.to, p.origin}], l.askedBefore[question{p.to, p.origin}], p.from.Port()))
	}
	// The client's node sees the answer too, and knows the client.
	if f, client, serverKind := l.flowOf(p.to.Addr(), server, p.protocol); client == here || client != there && serverKind.isPod() {
		f.front, f.isAnswered = "-", true
		l.add(f, span{firstS: l.nowS, lastS: l.nowS})
	}
}

func (l *listener) flowOf(client netip.Addr, server netip.AddrPort, protocol int) (f flow, clientKind, serverKind kind) {
	f.client, clientKind = l.endOf(client)
	f.server, serverKind = l.endOf(server.Addr())
	f.protocol, f.port = protocolText(protocol, client), int(server.Port())
	return f, clientKind, serverKind
}

var (
	notAWord  = regexp.MustCompile(`[^A-Za-z0-9]+`)
	indexPart = regexp.MustCompile(` ifindex (\d+)`)
)

func (l *listener) hearDrop(line string) {
	p, counts := l.readPacket(line)
	// Nobody gets a packet to a pod that has ended, or to a Service without pods. Nor does a connection that ends need its last ones.
	if !counts || containsAny(line, "(Stale or unroutable IP", "(Service backend not found", " RST", " FIN") {
		return
	}
	reason, _, _ := strings.Cut(strings.TrimPrefix(line, "xx drop ("), ") flow ")
	reason = notAWord.ReplaceAllString(reason, "_")
	reason = "!" + reason[:min(len(reason), 60)]
	_, sender := l.endOf(p.from.Addr())
	// No policy judges the answer to a pod's question, so this one had no question.
	isUnasked := sender == outside && strings.HasPrefix(reason, "!Policy_denied")
	hasWorked := func(end netip.AddrPort) bool { return l.workedPorts[[2]int{p.protocol, int(end.Port())}] }
	isAnswer, isSyn := containsAny(line, " SYN, ACK", " EchoReply"), strings.Contains(line, " SYN")
	client, server := p.from, p.to
	switch {
	case isAnswer && isUnasked:
		return
	case isAnswer, !isUnasked && !isSyn && !hasWorked(p.to) && hasWorked(p.from):
		client, server = p.to, p.from
	// Of a connection that is open, nothing else tells which end is the server.
	case p.protocol == unix.IPPROTO_TCP && !isSyn && !hasWorked(p.to):
		return
	}
	f, clientKind, serverKind := l.flowOf(client.Addr(), server, p.protocol)
	switch {
	case reason == forged:
		// The source is whatever the pod wrote, but the interface is its own.
		index := append(indexPart.FindStringSubmatch(line), "", "")[1]
		if end := networkOf(p.from.Addr()) + ":" + l.senderAt(number(index)); client == p.from {
			f.client = end
		} else {
			f.server = end
		}
	case !clientKind.isPod() && !serverKind.isPod():
		return
	case strings.HasPrefix(f.client, "net:"):
		reason += "@" + l.rangeOf(client.Addr()).String()
	case strings.HasPrefix(f.server, "net:"):
		reason += "@" + l.rangeOf(server.Addr()).String()
	}
	f.front = reason
	l.add(f, span{firstS: l.nowS, lastS: l.nowS})
}

// watcherLimits give what worked on flannel room that nothing else can take.
// Of the drops, each such flow has a share, and so has each sender of others.
type watcherLimits struct {
	requests.WatchList
	worked      map[requests.Worked]bool
	workedPorts map[[2]int]bool
	rows        map[room]int
	drops       map[requests.Worked]int
	// unanswered has each client's rows, the oldest first.
	unanswered map[string][]flow
}

type room struct{ hasWorked, isAnswered bool }

func newWatcherLimits(list requests.WatchList) *watcherLimits {
	l := &watcherLimits{list, map[requests.Worked]bool{}, map[[2]int]bool{}, map[room]int{}, map[requests.Worked]int{}, map[string][]flow{}}
	for _, one := range list.Worked {
		l.worked[one], l.workedPorts[[2]int{number(strings.TrimSuffix(one.Protocol, "v6")), one.Port}] = true, true
	}
	return l
}

// rangeOf returns the narrowest range of the policies that has the address.
// Hosts of one network differ in what the policies allow them, and no host's address is kept.
func (l *watcherLimits) rangeOf(address netip.Addr) netip.Prefix {
	narrowest := netip.PrefixFrom(address, 0).Masked()
	for _, one := range l.Ranges {
		if one.Contains(address) && one.Bits() > narrowest.Bits() {
			narrowest = one
		}
	}
	return narrowest
}

func asListed(f flow) requests.Worked {
	listed := func(end string) string {
		if strings.HasPrefix(end, "at:") {
			return "at"
		}
		network, _ := splitNetwork(end)
		return network
	}
	return requests.Worked{Client: listed(f.client), Server: listed(f.server), Protocol: f.protocol, Port: f.port}
}

// asWorked names a flow's ends by the baseline's networks, so that nobody can push one of them out.
func (l *watcherLimits) asWorked(f flow) (renamed flow, hasWorked bool) {
	fromAnywhere, toAnywhere := f, f
	fromAnywhere.client, toAnywhere.server = everywhere(f.client), everywhere(f.server)
	for _, one := range []flow{f, fromAnywhere, toAnywhere} {
		if l.worked[asListed(one)] {
			return one, true
		}
	}
	return f, false
}

func (l *watcherLimits) rename(t *table, f flow) flow {
	if renamed, hasWorked := l.asWorked(f); hasWorked {
		return renamed
	}
	return t.limitNetworks(f)
}

func (l *watcherLimits) takesRoom(t *table, f flow) bool {
	if f.front == noAnswer || f.front == reset {
		l.makeRoomForUnanswered(t, f)
		return true
	}
	forger := ""
	if f.front == forged {
		_, ofClient := splitNetwork(f.client)
		_, ofServer := splitNetwork(f.server)
		forger = cmp.Or(ofClient, ofServer)
	}
	share, mostDrops, mostRows := asListed(f), 250, 1000
	in := room{l.worked[share] && (forger == "" || slices.Contains(l.Routers, forger)), f.isAnswered}
	if !in.hasWorked {
		share, mostDrops = requests.Worked{Client: cmp.Or(forger, f.client)}, 100
		if strings.HasPrefix(share.Client, "net:") {
			share.Client = "outside"
		}
	} else if f.isAnswered {
		mostRows = 5000
	}
	if l.rows[in] < mostRows && (f.isAnswered || l.drops[share] < mostDrops) {
		if l.rows[in]++; !f.isAnswered {
			l.drops[share]++
		}
		return true
	}
	if in.hasWorked {
		t.leftOut++
	} else {
		t.isCrowded = true
	}
	return false
}
