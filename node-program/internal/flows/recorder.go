package flows

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ti-mo/conntrack"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// recorderLimits give what nobody answers limits of its own, so that a port scan displaces nothing that works.
type recorderLimits struct {
	unanswered int
	ports      map[flow]int
}

func newRecorderLimits() limits { return &recorderLimits{ports: map[flow]int{}} }

func (*recorderLimits) rename(t *table, f flow) flow { return t.limitNetworks(f) }

func (l *recorderLimits) takesRoom(t *table, f flow) bool {
	pair := flow{client: f.client, server: f.server, isAnswered: f.isAnswered}
	if len(t.flows) >= 5000 || l.ports[pair] >= 100 || !f.isAnswered && (l.ports[pair] >= 16 || l.unanswered >= 1000) {
		t.leftOut++
		return false
	}
	if l.ports[pair]++; !f.isAnswered {
		l.unanswered++
	}
	return true
}

// Beside Cilium, conntrack sees only a part of the packets.
func isFlannelAlone() bool { return store.Exists(flannelFile) && !kernel.Has("cilium_host") }

// udpListeners has the sandboxes that have a UDP socket on each port.
func udpListeners(running []pods.Pod) map[uint16][]string {
	listeners := map[uint16][]string{}
	_ = kernel.OnOwnThread(func() error {
		for _, pod := range running {
			namespace, err := netns.GetFromPath(pod.Netns)
			if err != nil || errors.Join(netns.Set(namespace), namespace.Close()) != nil {
				continue
			}
			for line := range strings.Lines(store.Text("/proc/thread-self/net/udp") + "\n" + store.Text("/proc/thread-self/net/udp6")) {
				_, hex, _ := strings.Cut(append(strings.Fields(line), "", "")[1], ":")
				if port, err := strconv.ParseUint(hex, 16, 16); err == nil && !slices.Contains(listeners[uint16(port)], pod.ID) {
					listeners[uint16(port)] = append(listeners[uint16(port)], pod.ID)
				}
			}
		}
		return nil
	})
	return listeners
}

// reading is one look at conntrack.
type reading struct {
	*namer
	nowS int
	// By namespace, address and port: whether our probe makes whole connections.
	isWhole   map[orders.Target]bool
	listeners func() map[uint16][]string
}

func (r reading) note(one kernel.Connection) {
	from, to := one.Client.Addr(), one.Backend.Addr()
	// IGMP only manages groups, and a link-local address is no pod's.
	if one.Protocol == unix.IPPROTO_IGMP || from.Is6() && (from.IsLinkLocalUnicast() || !r.isDualStack()) {
		return
	}
	client, clientKind := r.endOf(from)
	server, serverKind := r.endOf(to)
	// The client's node records a flow, because it knows the client.
	if clientKind == there || clientKind == otherNode || clientKind != here && !serverKind.isPod() {
		return
	}
	isAnswered := one.Status&conntrack.StatusSeenReply != 0
	// A handshake that was not finished is one of our knocks, or will be seen again.
	if one.Protocol == unix.IPPROTO_TCP && isAnswered && one.Status&conntrack.StatusAssured == 0 {
		return
	}
	var sender pod
	if clientKind == ownNode {
		sender.netns = "-"
	} else if r.pods[from] != nil {
		sender = *r.pods[from]
	}
	tried := orders.Target{Netns: sender.netns, Address: one.Server.Addr().String(), Port: int(one.Server.Port())}
	if isWhole, isProbed := r.isWhole[tried]; isProbed && (isWhole || !isAnswered) {
		return
	}
	// Nothing answers from a group's address. It counts if another pod of this node has a socket on the port.
	if serverKind == group {
		isAnswered = one.Protocol == unix.IPPROTO_UDP &&
			slices.ContainsFunc(r.listeners()[one.Backend.Port()], func(sandbox string) bool { return sandbox != sender.sandbox })
	}
	front := "-"
	if one.Server != one.Backend {
		front = fmt.Sprintf("%s:%d", tried.Address, tried.Port)
	}
	isMasqueraded := one.Peer.Addr() != from && serverKind.isPod()
	r.add(flow{client, server, protocolText(one.Protocol, from), int(one.Backend.Port()), front, isAnswered, isMasqueraded}, span{r.nowS, r.nowS})
}

func readConntrack(t *table, naming orders.Naming, running []pods.Pod, probed []orders.Target) error {
	names, err := newNamer(t, naming, flannelFile)
	if err != nil {
		return err
	}
	r := reading{names, nowS(), map[orders.Target]bool{}, sync.OnceValue(func() map[uint16][]string { return udpListeners(running) })}
	for _, target := range probed {
		isKnock := target.Kind == "tcp" || target.Kind == "wary"
		target.Kind = ""
		r.isWhole[target] = r.isWhole[target] || !isKnock
	}
	r.readRoutes()
	if err := kernel.EachConnection(r.note); err != nil {
		return err
	}
	// conntrack forgets a connection 10 s after a reset, and all others later.
	t.noteReading(r.nowS, 10)
	return nil
}

func readOnce(t *table, naming orders.Naming, probed []orders.Target) error {
	running, _ := new(pods.Cache).List()
	t.notePods(running, nowS())
	return readConntrack(t, naming, running, probed)
}

// Record is the recorder's unit. It sends no packet.
func Record() error {
	given, exist := recorder.readSettings()
	if !exist {
		return nil
	}
	if err := os.MkdirAll(recorder.live(), 0o700); err != nil {
		return err
	}
	var (
		known  pods.Cache
		next   time.Time
		worked time.Duration
	)
	t := recorder.load(newRecorderLimits())
	return recorder.run(given, t, func(isLast bool) {
		if !isFlannelAlone() {
			recorder.readProbed(nowS())
			return
		}
		// The pod of a Job may come and go between two readings.
		running, hasChanged := known.List()
		if hasChanged {
			t.notePods(running, nowS())
		}
		if isLast || time.Now().Before(next) {
			return
		}
		warn(errors.Join(readConntrack(t, given.Naming, running, recorder.readProbed(nowS())), recorder.show(t)))
		// It rests 80 times as long as it has worked.
		next, worked = time.Now().Add(min(max(80*(used()-worked), 4500*time.Millisecond), 10*time.Minute)), used()
	})
}

// RecordFlows starts nothing unless flannel is alone on the node.
func (Node) RecordFlows(order orders.RecordFlows) (answer orders.RecordFlowsAnswer, _ error) {
	if answer.IsFlannelAlone = isFlannelAlone(); !answer.IsFlannelAlone {
		return answer, nil
	}
	if err := kernel.EachConnection(func(kernel.Connection) {}); err != nil {
		return answer, err
	}
	recorder.unit().Stop()
	wanted := settings{nowS() + (order.ForMs+999)/1000, order.KeptMs / 1000, order.Naming}
	if old, _ := recorder.readSettings(); wanted.keepS == 0 && old.keepS != 0 && old.untilS > wanted.untilS {
		wanted.untilS, wanted.keepS = old.untilS, old.keepS
	}
	return answer, recorder.install(wanted)
}

// FinishFlows answers with the table that it had if the last reading fails.
func (Node) FinishFlows(nothing) (answer orders.FinishFlowsAnswer, _ error) {
	given, exist := recorder.readSettings()
	if !exist {
		return answer, nil
	}
	recorder.unit().Stop()
	t := recorder.load(newRecorderLimits())
	if isFlannelAlone() {
		warn(readOnce(t, given.Naming, recorder.readProbed(nowS())))
	}
	if answer.Table = given.report(t); given.keepS == 0 {
		return answer, recorder.remove()
	}
	return answer, errors.Join(recorder.makeFolders(), recorder.show(t), recorder.unit().Restart())
}

// GlanceAtFlows writes nothing.
func (Node) GlanceAtFlows(order orders.GlanceAtFlows) (answer orders.GlanceAtFlowsAnswer, err error) {
	if isFlannelAlone() {
		t := newTable(newRecorderLimits(), "")
		err = readOnce(t, order.Naming, nil)
		answer.Table = settings{untilS: nowS()}.report(t)
	}
	return answer, err
}
