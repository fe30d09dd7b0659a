// Package flows notes who talks to whom on a node: on flannel from conntrack, and on Cilium from its monitor.
// docs/flows.md has the limits.
package flows

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"cni-migrate/node-program/internal/pods"
)

// A table is a text that src/traffic/flows/table.ts reads. Releases in shell wrote the same.
//
//	record FIRST LAST BLIND LEFT_OUT       the first and last reading; seconds in which a flow can have been missed; entries beyond a limit
//	crowded                                flows that the baseline lacks were left out; LEFT_OUT does not count them
//	pod ADDRESS NAME SINCE SANDBOX NETNS   the last pod that had the address
//	own ADDRESS                            an address of the node in its pods' range
//	probed WORKLOAD PORT                   our probes have tried that port from there, or with `-` from the node
//	flow CLIENT SERVER PROTOCOL PORT FRONT ANSWERED MASQUERADED FIRST LAST
//	host ADDRESS                           the machine outside that the flow of the line before has called last
//	open                                   only in a glance: a connection of the flow before is established now
type table struct {
	limits
	firstS, lastS, blindS, leftOut int
	isCrowded, isGlance            bool
	pods                           map[netip.Addr]*pod
	listings                       int
	own                            map[netip.Addr]bool
	probed                         map[string]bool
	flows                          map[flow]*span
	// networks has, for each end, those outside that it has talked to.
	networks map[string]map[string]bool
}

// flow has two ends. Each is `pod:NAMESPACE/WORKLOAD` on this node, `at:ADDRESS` of a node or another pod, `group:ADDRESS`, `net:NETWORK`,
// or `net:NETWORK:NAMESPACE/WORKLOAD` behind a pod. server and port are those after a translation.
type flow struct {
	client, server string
	// A number, with `v6` behind it for IPv6.
	protocol string
	port     int
	// What the client addressed, `-`, or `!REASON` of a drop. `!REASON@RANGE` has the narrowest range of all policies
	// in which the host outside lies. Two reasons are not Cilium's: see unanswered.go.
	front                     string
	isAnswered, isMasqueraded bool
}

// span is when a flow was seen. For a drop, firstS is where its latest series began.
type span struct {
	firstS, lastS int
	// host is not valid unless the server is a network.
	host   netip.Addr
	isOpen bool
}

// seenAt is the span of one sighting of a flow to this server.
func seenAt(atS int, server netip.Addr, serverKind kind) span {
	if serverKind != outside {
		server = netip.Addr{}
	}
	return span{firstS: atS, lastS: atS, host: server}
}

type pod struct {
	name, sandbox, netns string
	sinceS, listing      int
}

// limits differ between the recorder and the watcher.
type limits interface {
	// rename gives a flow the ends under which it counts.
	rename(*table, flow) flow
	takesRoom(*table, flow) bool
}

const mostPods, mostProbed, mostNetworks = 1000, 1000, 200

// number returns the number in a word of a table or the monitor, or 0. Those may be cut short, or be of another release.
func number(text string) int {
	if value, err := strconv.Atoi(text); err == nil {
		return value
	}
	return 0
}

// addressIn returns the address in such a word, or an invalid one.
func addressIn(text string) netip.Addr {
	if address, err := netip.ParseAddr(text); err == nil {
		return address
	}
	return netip.Addr{}
}

func newTable(limits limits, text string) *table {
	t := &table{
		limits: limits, pods: map[netip.Addr]*pod{}, own: map[netip.Addr]bool{}, probed: map[string]bool{},
		flows: map[flow]*span{}, networks: map[string]map[string]bool{},
	}
	var last *span
	for line := range strings.Lines(text) {
		words := append(strings.Fields(line), make([]string, 10)...)
		address := addressIn(words[1])
		switch words[0] {
		case "record":
			t.firstS, t.lastS, t.blindS, t.leftOut = number(words[1]), number(words[2]), number(words[3]), t.leftOut+number(words[4])
		case "crowded":
			t.isCrowded = true
		case "pod":
			t.notePod(address, pod{name: words[2], sinceS: number(words[3]), sandbox: words[4], netns: words[5]})
		case "own":
			t.own[address] = true
		case "probed":
			t.noteProbed(words[1], number(words[2]))
		case "flow":
			last = t.add(flow{words[1], words[2], words[3], number(words[4]), words[5], words[6] == "1", words[7] == "1"}, span{firstS: number(words[8]), lastS: number(words[9])})
		case "host":
			if last != nil {
				last.host = address
			}
		}
	}
	t.forgetPods()
	return t
}

func (t *table) String() string {
	var text strings.Builder
	line := func(words ...any) { fmt.Fprintln(&text, words...) }
	digit := map[bool]int{true: 1}
	if t.lastS != 0 {
		line("record", t.firstS, t.lastS, t.blindS, t.leftOut)
	}
	if t.isCrowded {
		line("crowded")
	}
	for _, address := range t.podsByListing() {
		one := t.pods[address]
		line("pod", address, one.name, one.sinceS, one.sandbox, one.netns)
	}
	for address := range t.own {
		line("own", address)
	}
	for probed := range t.probed {
		line("probed", probed)
	}
	for f, seen := range t.flows {
		line("flow", f.client, f.server, f.protocol, f.port, f.front, digit[f.isAnswered], digit[f.isMasqueraded], seen.firstS, seen.lastS)
		if seen.host.IsValid() {
			line("host", seen.host)
		}
		if seen.isOpen && t.isGlance {
			line("open")
		}
	}
	return text.String()
}

// noteReading notes a reading, and how much of the time since the last one it covers.
func (t *table) noteReading(nowS, coveredS int) {
	if t.lastS != 0 {
		t.blindS += max(0, nowS-t.lastS-coveredS)
	}
	t.firstS, t.lastS = cmp.Or(t.firstS, nowS), nowS
}

// add returns the flow's span, or nil if the table has no room for it.
func (t *table) add(f flow, when span) *span {
	f = t.rename(t, f)
	seen := t.flows[f]
	switch {
	case seen == nil:
		if t.takesRoom(t, f) {
			t.flows[f] = &when
		}
	case strings.HasPrefix(f.front, "!") && when.lastS-seen.lastS > 90:
		*seen = when
	default:
		seen.lastS, seen.host = when.lastS, when.host
	}
	return t.flows[f]
}

// limitNetworks counts the networks beyond an end's limit as one. A busy server has clients everywhere.
func (t *table) limitNetworks(f flow) flow {
	limited := func(end, other string) string {
		if everywhere(end) == end || t.networks[other][end] {
			return end
		}
		// Ends that found no room in the table take none here.
		if len(t.networks[other]) >= mostNetworks || t.networks[other] == nil && len(t.networks) >= 20_000 {
			return everywhere(end)
		}
		if t.networks[other] == nil {
			t.networks[other] = map[string]bool{}
		}
		t.networks[other][end] = true
		return end
	}
	f.client, f.server = limited(f.client, f.server), limited(f.server, f.client)
	return f
}

func (t *table) noteProbed(client string, port int) {
	if len(t.probed) < mostProbed {
		t.probed[fmt.Sprint(client, " ", port)] = true
	}
}

func (t *table) notePod(address netip.Addr, one pod) {
	if known := t.pods[address]; known == nil || known.sandbox != one.sandbox {
		t.pods[address] = &one
	}
	t.listings++
	t.pods[address].listing = t.listings
}

func (t *table) notePods(running []pods.Pod, nowS int) {
	for _, one := range running {
		for _, address := range one.Addresses {
			t.notePod(address, pod{name: one.String(), sandbox: one.ID, netns: filepath.Base(one.Netns), sinceS: nowS})
		}
	}
	t.forgetPods()
}

func (t *table) podsByListing() []netip.Addr {
	return slices.SortedFunc(maps.Keys(t.pods), func(a, b netip.Addr) int { return t.pods[a].listing - t.pods[b].listing })
}

// forgetPods forgets the pods beyond the limit: addresses of IPv6 never come round again.
// Pods that run are listed again at each change, so those that ended first go first.
func (t *table) forgetPods() {
	for _, address := range t.podsByListing()[:max(0, len(t.pods)-mostPods)] {
		delete(t.pods, address)
	}
}
