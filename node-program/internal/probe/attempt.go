package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

func milliseconds(ms int) time.Duration { return time.Duration(ms) * time.Millisecond }

// ConnectProbe tries all targets at the same time. It keeps the last line of a web server's answer.
func (Node) ConnectProbe(request requests.ConnectProbe) (answer requests.ConnectProbeAnswer, _ error) {
	flows.NoteProbed(0, request.Targets...)
	answer.Attempts = together(request.Targets, func(target requests.Target) requests.Attempt {
		return attempt(target, milliseconds(request.AttemptMs), true)
	})
	return answer, nil
}

// attempt tries a target once. The duration of one that connects is that of its handshake.
func attempt(target requests.Target, limit time.Duration, readsAnswer bool) requests.Attempt {
	began := time.Now()
	sinceMs := func() int { return int(time.Since(began).Milliseconds()) }
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	name, isDNS := strings.CutPrefix(target.Kind, "dns:")
	network := "tcp"
	if isDNS {
		network = "udp"
	}
	conn, err := dial(ctx, target, network, target.Kind == "tcp" || target.Kind == "wary")
	result := requests.Attempt{ID: target.ID, AtMs: int(began.UnixMilli()), DurationMs: sinceMs(), Outcome: outcomeOf(err)}
	if err != nil {
		return result
	}
	defer conn.Close()
	switch {
	case isDNS:
		result.Outcome = askName(conn, name)
		result.DurationMs = sinceMs()
	case target.Kind == "forbidden":
		result.Outcome = closeOutcome(conn.(*net.TCPConn))
	case target.Kind == "http":
		answer := bufio.NewReaderSize(conn, 400)
		if result.Outcome = request(conn, answer, target); result.Outcome == "timeout" {
			result.DurationMs = sinceMs()
		}
		if result.Outcome == "ok" {
			result.FirstByteMs = new(sinceMs())
			if readsAnswer {
				result.Outcome, result.Said = lastLine(conn, answer)
			}
		}
	}
	return result
}

func askName(conn net.Conn, name string) string {
	// The nodes tell questions apart by it.
	id := uint16(rand.Uint32())
	asked, err := dnsmessage.NewName(name + ".")
	question := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: id, RecursionDesired: true},
		Questions: []dnsmessage.Question{{Name: asked, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}},
	}
	packet, packErr := question.Pack()
	if errors.Join(err, packErr) != nil {
		return "other"
	}
	answer, length := make([]byte, 512), 0
	if _, err = conn.Write(packet); err == nil {
		length, err = conn.Read(answer)
	}
	if err != nil {
		return outcomeOf(err)
	}
	if header, err := new(dnsmessage.Parser).Start(answer[:length]); err != nil || header.ID != id || !header.Response || header.RCode != 0 {
		return "dns-failed"
	}
	return "ok"
}

// request asks a web server, and waits for the first byte of the answer.
func request(conn net.Conn, answer *bufio.Reader, target requests.Target) string {
	host := net.JoinHostPort(target.Address, strconv.Itoa(target.Port))
	// A server may have answered and closed already.
	_, err := fmt.Fprintf(conn, "GET / HTTP/1.0\r\nHost: %s\r\nUser-Agent: cni-migrate\r\n\r\n", host)
	if !errs.IsLocalFault(err) {
		_, err = answer.Peek(1)
	}
	if outcome := outcomeOf(err); outcome == "ok" || outcome == "timeout" || errs.IsLocalFault(err) {
		return outcome
	}
	return "reset"
}

// lastLine reads the last line of an answer in HTTP. Only servers that answer in HTTP get HTTP requests later.
func lastLine(conn net.Conn, answer *bufio.Reader) (outcome string, said *string) {
	until := time.Now().Add(2 * time.Second)
	for number := 0; number <= 64 && time.Now().Before(until); number++ {
		if conn.SetReadDeadline(time.Now().Add(300*time.Millisecond)) != nil {
			return "other", nil
		}
		line, err := answer.ReadSlice('\n')
		if errs.IsLocalFault(err) || number == 0 && !strings.HasPrefix(string(line), "HTTP/") {
			return "other", nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			break
		}
		if text := strings.Map(printable, string(line)); number > 0 && text != "" {
			said = new(text[:min(len(text), 120)])
		}
	}
	return "ok", said
}

func printable(letter rune) rune {
	if letter < ' ' || letter > '~' {
		return -1
	}
	return letter
}

// awaitState polls a connection's state until it holds or the time is over. The kernel tells nobody when bytes are acknowledged.
func awaitState(conn *net.TCPConn, limit time.Duration, holds func(*unix.TCPInfo) bool) (bool, error) {
	socket, err := conn.SyscallConn()
	for until := time.Now().Add(limit); err == nil && time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
		var state *unix.TCPInfo
		controlErr := socket.Control(func(fd uintptr) { state, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
		if err = errors.Join(err, controlErr); err == nil && holds(state) {
			return true, nil
		}
	}
	return false, errs.Wrap(err, "reading a connection's state")
}

// closeOutcome closes our half of a connection. The other end acknowledges that at once if more than a handshake arrives.
func closeOutcome(conn *net.TCPConn) string {
	// It fails after a reset, which is an answer too.
	if conn.CloseWrite() != nil {
		return "ok"
	}
	isAnswered, err := awaitState(conn, 500*time.Millisecond, func(state *unix.TCPInfo) bool { return state.State != unix.BPF_TCP_FIN_WAIT1 })
	if isAnswered || err != nil {
		return outcomeOf(err)
	}
	return "half-open"
}

// LargePackets tries whether large packets reach each target's kernel. Its program need not read the bytes.
func (Node) LargePackets(request requests.LargePackets) (answer requests.LargePacketsAnswer, _ error) {
	for at, target := range request.Targets {
		if target.Kind != "ping" {
			request.Targets[at].Kind = "whole"
		}
	}
	flows.NoteProbed(0, request.Targets...)
	answer.Results = together(request.Targets, func(target requests.Target) requests.Large {
		if target.Kind != "ping" {
			return requests.Large{ID: target.ID, Result: sendLarge(target)}
		}
		result, err := pingLarge(target.Address)
		errs.Warn(err)
		return requests.Large{ID: target.ID, Result: result}
	})
	return answer, nil
}

// pingLarge sends a ping that fills the MTU of its route. A small one shows whether the address answers pings at all.
func pingLarge(text string) (result string, _ error) {
	address, err := netip.ParseAddr(text)
	if err != nil {
		return "unknown", fmt.Errorf("reading the address to ping: %w", err)
	}
	if isAnswered, err := kernel.Ping(netip.Addr{}, address, 0, after(2000)); !isAnswered {
		return "unknown", err
	}
	mtu, err := kernel.MTUTo(address)
	if err != nil {
		return "unknown", err
	}
	const headerBytes = 28
	switch isAnswered, err := kernel.Ping(netip.Addr{}, address, mtu-headerBytes, after(3000)); {
	case err != nil:
		return "unknown", err
	case isAnswered:
		return "passed", nil
	}
	return "stuck", nil
}

func sendLarge(target requests.Target) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	conn, err := dial(ctx, target, "tcp", false)
	if err == nil {
		defer conn.Close()
		// The line has no end, so a web server waits.
		_, err = io.WriteString(conn, "GET /?"+strings.Repeat("0", 5994))
	}
	if outcomeOf(err) == "timeout" {
		return "stuck"
	}
	if err != nil {
		return "unknown"
	}
	result := "stuck"
	_, err = awaitState(conn.(*net.TCPConn), 3*time.Second, func(state *unix.TCPInfo) bool {
		if state.Bytes_acked > 6000 {
			result = "passed"
		} else if state.State == unix.BPF_TCP_CLOSE {
			result = "unknown"
		}
		return result != "stuck"
	})
	// The kernel would go on sending, and that would look like a connection of the pod's own.
	if err == nil && result == "stuck" {
		err = conn.(*net.TCPConn).SetLinger(0)
	}
	if err != nil {
		return "unknown"
	}
	return result
}

// netnsOf waits for the network of a pod. It returns "" if that does not come in time.
func netnsOf(uid string, until time.Time) (string, error) {
	var known pods.Cache
	for ; time.Now().Before(until); time.Sleep(knockEvery) {
		all, _, err := known.List()
		if at := slices.IndexFunc(all, func(pod pods.Pod) bool { return pod.UID == uid }); at >= 0 {
			return all[at].Netns, err
		} else if err != nil {
			return "", err
		}
	}
	return "", nil
}

const knockEvery = 100 * time.Millisecond

// TryFreshPod waits for a new pod's network, and knocks from there. A knock reaches neither the server's program nor the recorder of flows.
func (Node) TryFreshPod(request requests.TryFreshPod) (answer requests.TryFreshPodAnswer, _ error) {
	netns, err := netnsOf(request.UID, after(request.NetworkWithinMs))
	if netns == "" || err != nil {
		return answer, err
	}
	for at := range request.Targets {
		request.Targets[at].Netns = netns
	}
	flows.NoteProbed(0, request.Targets...)
	until := after(request.ForMs)
	all, err := tryTogether(request.Targets, func(target requests.Target) (attempts []requests.Attempt, _ error) {
		// A busy node may use up the time before the first knock.
		for inARow := 0; len(attempts) == 0 || inARow < 10 && time.Now().Before(until); time.Sleep(knockEvery) {
			if isRunning, err := store.Exists(netns); !isRunning {
				return attempts, err
			}
			one := attempt(target, time.Second, false)
			attempts = append(attempts, one)
			if inARow++; one.Outcome != "ok" {
				inARow = 0
			}
		}
		return attempts, nil
	})
	return requests.TryFreshPodAnswer{Attempts: slices.Concat(all...)}, err
}
