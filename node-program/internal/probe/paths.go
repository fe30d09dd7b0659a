package probe

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/holder"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

func after(ms int) time.Time { return time.Now().Add(milliseconds(ms)) }

// arrivals are datagrams of other nodes. Anybody can send to the port, but only they know the token.
type arrivals struct {
	sync.Mutex
	seen     map[requests.Arrival]bool
	expected int
	complete chan struct{}
	// err is set if a datagram may have arrived unseen.
	err error
}

func (all *arrivals) read(socket net.PacketConn, port int, token string) {
	for datagram := make([]byte, 512); ; {
		length, _, err := socket.ReadFrom(datagram)
		if err != nil {
			all.Lock()
			all.err = errors.Join(all.err, errs.Ignore(err, net.ErrClosed))
			all.Unlock()
			return
		}
		from, isOurs := strings.CutPrefix(string(datagram[:length]), token+" ")
		all.Lock()
		if isOurs && len(all.seen) < all.expected {
			if all.seen[requests.Arrival{Port: port, From: from}] = true; len(all.seen) == all.expected {
				close(all.complete)
			}
		}
		all.Unlock()
	}
}

// listen listens on a port, and notes the datagrams that arrive there.
func (all *arrivals) listen(address netip.Addr, port requests.Port, token string) (io.Closer, error) {
	at := netip.AddrPortFrom(address, uint16(port.Port)).String()
	if port.Protocol == "tcp" {
		return net.Listen("tcp", at)
	}
	socket, err := net.ListenPacket("udp", at)
	if err == nil {
		go all.read(socket, port.Port, token)
	}
	return socket, err
}

// ListenOnPaths listens on the node's address, and answers with the ports that it got. One may be in use.
func (Node) ListenOnPaths(request requests.ListenOnPaths) (requests.ListenOnPathsAnswer, error) {
	return holder.Hold(request, request.Token, request.ForMs, func() (answer requests.ListenOnPathsAnswer, _ holder.Ender[requests.EndPathsAnswer], _ error) {
		arrived := &arrivals{seen: map[requests.Arrival]bool{}, expected: request.Expected, complete: make(chan struct{})}
		var sockets []io.Closer
		for _, port := range request.Ports {
			socket, err := arrived.listen(request.Address, port, request.Token)
			if err == nil {
				sockets, answer.Listening = append(sockets, socket), append(answer.Listening, port)
			}
			if err := errs.Tolerate(errs.Ignore(err, unix.EADDRINUSE)); err != nil {
				return answer, nil, err
			}
		}
		return answer, func() (requests.EndPathsAnswer, error) {
			if request.Expected > 0 {
				select {
				case <-arrived.complete:
				case <-time.After(time.Second):
				}
			}
			err := errs.Each(sockets, io.Closer.Close)
			arrived.Lock()
			defer arrived.Unlock()
			return requests.EndPathsAnswer{HasLasted: true, Arrived: slices.Collect(maps.Keys(arrived.seen))}, errors.Join(err, arrived.err)
		}, nil
	})
}

// EndPaths tells which datagrams have arrived, and returns when the ports are free again.
func (Node) EndPaths(request requests.EndPaths) (requests.EndPathsAnswer, error) {
	answer, err := holder.Release[requests.EndPathsAnswer](request.Token)
	return answer, errs.Ignore(err, holder.ErrEnded)
}

// TryPaths tries all at the same time.
func (Node) TryPaths(request requests.TryPaths) (answer requests.TryPathsAnswer, _ error) {
	ctx, cancel := context.WithDeadline(context.Background(), after(request.AttemptMs))
	defer cancel()
	answer.Tried = together(request.Paths, func(path requests.Path) requests.Tried {
		outcome, err := tryPath(ctx, path, request)
		if err != nil {
			errs.Warn(err)
			outcome = "not-tried"
		}
		return requests.Tried{ID: path.ID, Outcome: outcome}
	})
	return answer, nil
}

// tryPath tries one path. It fails if this node could not even try.
func tryPath(ctx context.Context, path requests.Path, request requests.TryPaths) (outcome string, err error) {
	to := netip.AddrPortFrom(path.Address, uint16(path.Port)).String()
	switch path.Protocol {
	case "udp":
		// A single lost packet must not decide. One that a route or a rule refuses is lost.
		for range 3 {
			conn, err := dialAddress(ctx, ofNode, "udp", to, false)
			if err == nil {
				_, err = io.WriteString(conn, request.Token+" "+request.Node)
				conn.Close()
			}
			if errs.IsLocalFault(err) {
				return "", errs.Wrap(err, "sending a datagram")
			}
			time.Sleep(30 * time.Millisecond)
		}
		return "sent", nil
	case "icmp":
		if isAnswered, err := kernel.Ping(netip.Addr{}, path.Address, 0, after(request.AttemptMs)); !isAnswered {
			return "timeout", err
		}
		return "open", nil
	}
	conn, err := dialAddress(ctx, ofNode, "tcp", to, true)
	switch outcome := outcomeOf(err); {
	case err == nil:
		conn.Close()
		return "open", nil
	case errs.IsLocalFault(err):
		return "", err
	case outcome == "timeout" || outcome == "refused":
		return outcome, nil
	}
	return "unreachable", nil
}
