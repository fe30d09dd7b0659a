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
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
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

// isFlannelAlone tells whether flannel runs, and Cilium does not. Beside Cilium, conntrack sees only a part of the packets.
func isFlannelAlone() (bool, error) {
	if hasFlannel, err := store.Exists(flannelFile); !hasFlannel {
		return false, err
	}
	hasCilium, err := kernel.Has("cilium_host")
	return !hasCilium && err == nil, err
}

// udpListeners returns the sandboxes that have a UDP socket on each port.
func udpListeners(running []pods.Pod) (map[uint16][]string, error) {
	listeners := map[uint16][]string{}
	return listeners, kernel.OnOwnThread(func() error {
		return errs.Each(running, func(pod pods.Pod) error {
			if err := kernel.EnterNetns(pod.Netns); err != nil {
				return errs.Ignore(err, kernel.ErrNoNetns)
			}
			return errs.Each([]string{"udp", "udp6"}, func(name string) error {
				sockets, err := store.Text("/proc/thread-self/net/" + name)
				for line := range strings.Lines(sockets) {
					_, hex, _ := strings.Cut(append(strings.Fields(line), "", "")[1], ":")
					if port, err := strconv.ParseUint(hex, 16, 16); err == nil && !slices.Contains(listeners[uint16(port)], pod.ID) {
						listeners[uint16(port)] = append(listeners[uint16(port)], pod.ID)
					}
				}
				return err
			})
		})
	})
}

// reading is one look at conntrack.
type reading struct {
	*namer
	nowS int
	// By namespace, address and port: whether our probe makes whole connections.
	isWhole   map[requests.Target]bool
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
	tried := requests.Target{Netns: sender.netns, Address: one.Server.Addr().String(), Port: int(one.Server.Port())}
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
	seen := r.add(flow{client, server, protocolText(one.Protocol, from), int(one.Backend.Port()), front, isAnswered, isMasqueraded}, seenAt(r.nowS, to, serverKind))
	if seen != nil && one.IsOpen {
		seen.isOpen = true
	}
}

func readConntrack(t *table, naming requests.Naming, running []pods.Pod, probed []requests.Target) error {
	names, err := newNamer(t, naming, flannelFile)
	if err != nil {
		return err
	}
	var listenersErr error
	r := reading{names, nowS(), map[requests.Target]bool{}, sync.OnceValue(func() (listeners map[uint16][]string) {
		listeners, listenersErr = udpListeners(running)
		return listeners
	})}
	for _, target := range probed {
		isKnock := target.Kind == "tcp" || target.Kind == "wary"
		target.Kind = ""
		r.isWhole[target] = r.isWhole[target] || !isKnock
	}
	if err := r.readRoutes(); err != nil {
		return err
	}
	err = kernel.EachConnection(r.note)
	if err := errors.Join(err, errs.Tolerate(listenersErr)); err != nil {
		return err
	}
	// conntrack forgets a connection 10 s after a reset, and all others later.
	t.noteReading(r.nowS, 10)
	return nil
}

func readOnce(t *table, naming requests.Naming, probed []requests.Target) error {
	running, _, err := new(pods.Cache).List()
	if err != nil {
		return err
	}
	t.notePods(running, nowS())
	return readConntrack(t, naming, running, probed)
}

// recording is what the recorder's unit remembers from one second to the next.
type recording struct {
	table  *table
	naming requests.Naming
	known  pods.Cache
	next   time.Time
	worked time.Duration
}

func (r *recording) look(isLast bool) error {
	if isAlone, err := isFlannelAlone(); !isAlone {
		return errors.Join(err, recorder.forgetProbed())
	}
	// The pod of a Job may come and go between two readings.
	running, hasChanged, listErr := r.known.List()
	if hasChanged {
		r.table.notePods(running, nowS())
	}
	if isLast || time.Now().Before(r.next) {
		return listErr
	}
	probed, probedErr := recorder.readProbed(nowS())
	err := errors.Join(listErr, probedErr, readConntrack(r.table, r.naming, running, probed), recorder.show(r.table))
	// It rests 80 times as long as it has worked.
	r.next, r.worked = time.Now().Add(min(max(80*(used()-r.worked), 4500*time.Millisecond), 10*time.Minute)), used()
	return err
}

// Record runs the recorder's unit. It sends no packet.
func Record() error {
	given, exist, err := recorder.readSettings()
	if !exist {
		return err
	}
	if err := os.MkdirAll(recorder.live(), 0o700); err != nil {
		return err
	}
	t, err := recorder.load(newRecorderLimits())
	if err != nil {
		return err
	}
	return recorder.run(given, t, (&recording{table: t, naming: given.Naming}).look)
}

// RecordFlows starts the recorder, if flannel is alone on the node.
func (Node) RecordFlows(request requests.RecordFlows) (answer requests.RecordFlowsAnswer, err error) {
	if answer.IsFlannelAlone, err = isFlannelAlone(); !answer.IsFlannelAlone {
		return answer, err
	}
	if err := kernel.EachConnection(func(kernel.Connection) {}); err != nil {
		return answer, err
	}
	if err := recorder.unit().Stop(); err != nil {
		return answer, err
	}
	old, _, err := recorder.readSettings()
	if err != nil {
		return answer, err
	}
	wanted := settings{nowS() + (request.ForMs+999)/1000, request.KeptMs / 1000, request.Naming}
	if wanted.keepS == 0 && old.keepS != 0 && old.untilS > wanted.untilS {
		wanted.untilS, wanted.keepS = old.untilS, old.keepS
	}
	return answer, recorder.install(wanted)
}

func readLast(t *table, naming requests.Naming) error {
	if isAlone, err := isFlannelAlone(); !isAlone {
		return err
	}
	probed, err := recorder.readProbed(nowS())
	if err != nil {
		return err
	}
	return readOnce(t, naming, probed)
}

// FinishFlows takes a last reading, and answers with the table. If that reading fails, the table says when the one before it was.
func (Node) FinishFlows(nothing) (answer requests.FinishFlowsAnswer, _ error) {
	given, exist, err := recorder.readSettings()
	if !exist {
		return answer, err
	}
	if err := recorder.unit().Stop(); err != nil {
		return answer, err
	}
	t, err := recorder.load(newRecorderLimits())
	if err != nil {
		return answer, err
	}
	errs.Warn(readLast(t, given.Naming))
	if answer.Table = given.report(t); given.keepS == 0 {
		return answer, recorder.remove()
	}
	return answer, errors.Join(recorder.makeFolders(), recorder.show(t), recorder.unit().Restart())
}

// GlanceAtFlows answers with what conntrack has now. It writes nothing.
func (Node) GlanceAtFlows(request requests.GlanceAtFlows) (answer requests.GlanceAtFlowsAnswer, _ error) {
	isAlone, err := isFlannelAlone()
	if isAlone {
		t := newTable(newRecorderLimits(), "")
		t.isGlance = true
		err = readOnce(t, request.Naming, nil)
		answer.Table = settings{untilS: nowS()}.report(t)
	}
	return answer, err
}
