// Package probe tries connections and packets, from the node and from inside its pods.
package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/openings"
	"cni-migrate/node-program/internal/requests"
)

// Node carries out the requests.
type Node struct{}

type nothing = requests.Nothing

// ofNode stands for the node's own network namespace.
const ofNode = "-"

// enter moves this goroutine into a network namespace. Nothing stays open: a deleted pod's must be able to go.
func enter(path string) (leave func(), err error) {
	if path == ofNode {
		return func() {}, nil
	}
	home, err := netns.GetFromPath("/proc/self/ns/net")
	if err != nil {
		return nil, fmt.Errorf("opening the node's namespace: %w", err)
	}
	runtime.LockOSThread()
	leave = sync.OnceFunc(func() {
		// Otherwise the thread ends with this goroutine.
		if netns.Set(home) == nil {
			runtime.UnlockOSThread()
		}
		home.Close()
	})
	if err := kernel.EnterNetns(path); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// dialAddress connects from a namespace. Only the socket is made inside, so no thread waits for an answer. address has no name in it.
func dialAddress(ctx context.Context, path, network, address string, isKnock bool) (net.Conn, error) {
	leave, err := enter(path)
	if err != nil {
		return nil, err
	}
	defer leave()
	dialer := net.Dialer{KeepAlive: -1, Control: func(family, _ string, socket syscall.RawConn) (err error) {
		leave()
		level, hops := unix.IPPROTO_IP, unix.IP_TTL
		if strings.HasSuffix(family, "6") {
			level, hops = unix.IPPROTO_IPV6, unix.IPV6_UNICAST_HOPS
		}
		controlErr := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, hops, openings.ProbeTTL) })
		if err := errors.Join(controlErr, err); err != nil || !isKnock {
			return errs.Wrap(err, "marking a probe")
		}
		// The answer to a knock's SYN gets a reset, not an ACK, so the server's program sees nothing.
		// TCP_DEFER_ACCEPT makes Linux hold that ACK back for 0.2 s.
		controlErr = socket.Control(func(fd uintptr) {
			err = errors.Join(
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1),
				unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}))
		})
		return errs.Wrap(errors.Join(controlErr, err), "preparing a knock")
	}}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if deadline, has := ctx.Deadline(); has {
		if err := conn.SetDeadline(deadline); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
	}
	return conn, nil
}

// dial connects to a target. It asks the node's name servers for a name, from the same place, and tries its addresses in turn.
func dial(ctx context.Context, target requests.Target, network string, isKnock bool) (conn net.Conn, err error) {
	address, err := netip.ParseAddr(target.Address)
	addresses := []netip.Addr{address}
	if err != nil {
		resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
			return dialAddress(ctx, target.Netns, network, server, false)
		}}
		if addresses, err = resolver.LookupNetIP(ctx, "ip", target.Address); err != nil {
			return nil, err
		}
	}
	for _, address := range addresses {
		to := netip.AddrPortFrom(address.Unmap(), uint16(target.Port))
		if conn, err = dialAddress(ctx, target.Netns, network, to.String(), isKnock); err == nil {
			break
		}
	}
	return conn, err
}

// outcomeOf names an error in the words of attemptClasses in src/traffic/probes/facts.ts.
func outcomeOf(err error) string {
	var timed interface{ Timeout() bool }
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, kernel.ErrNoNetns):
		return "no-netns"
	case errors.As(err, &timed) && timed.Timeout():
		return "timeout"
	case errors.As(err, new(*net.DNSError)):
		return "dns-failed"
	case errors.Is(err, unix.ECONNREFUSED):
		return "refused"
	case errors.Is(err, unix.EHOSTUNREACH), errors.Is(err, unix.ENETUNREACH):
		return "unreachable"
	case errors.Is(err, unix.ECONNRESET):
		return "reset"
	}
	return "other"
}

// together works on all at the same time.
func together[One, Result any](all []One, work func(One) Result) []Result {
	results := make([]Result, len(all))
	var workers sync.WaitGroup
	for at, one := range all {
		workers.Go(func() { results[at] = work(one) })
	}
	workers.Wait()
	return results
}

// tryTogether works on all at the same time, and joins the errors.
func tryTogether[One, Result any](all []One, work func(One) (Result, error)) ([]Result, error) {
	results, failures := make([]Result, len(all)), make([]error, len(all))
	var workers sync.WaitGroup
	for at, one := range all {
		workers.Go(func() { results[at], failures[at] = work(one) })
	}
	workers.Wait()
	return results, errors.Join(failures...)
}
