package probe

import (
	"context"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
)

func after(ms int) time.Time { return time.Now().Add(milliseconds(ms)) }

// arrivals are datagrams of other nodes. Anybody can send to the port, but only they know the token.
type arrivals struct {
	sync.Mutex
	seen     map[orders.Arrival]bool
	expected int
	complete chan struct{}
}

func (all *arrivals) read(socket net.PacketConn, port int, token string) {
	for datagram := make([]byte, 512); ; {
		length, _, err := socket.ReadFrom(datagram)
		if err != nil {
			return
		}
		from, isOurs := strings.CutPrefix(string(datagram[:length]), token+" ")
		all.Lock()
		if isOurs && len(all.seen) < all.expected {
			if all.seen[orders.Arrival{Port: port, From: from}] = true; len(all.seen) == all.expected {
				close(all.complete)
			}
		}
		all.Unlock()
	}
}

// ListenOnPaths leaves out a port that is in use.
func (Node) ListenOnPaths(order orders.ListenOnPaths) (orders.ListenOnPathsAnswer, error) {
	return hold(order, order.Token, order.ForMs, func() (answer orders.ListenOnPathsAnswer, end func() orders.EndPathsAnswer, _ error) {
		arrived := &arrivals{seen: map[orders.Arrival]bool{}, expected: order.Expected, complete: make(chan struct{})}
		var sockets []io.Closer
		for _, port := range order.Ports {
			at := netip.AddrPortFrom(order.Address, uint16(port.Port)).String()
			if port.Protocol == "tcp" {
				if socket, err := net.Listen("tcp", at); err == nil {
					sockets, answer.Listening = append(sockets, socket), append(answer.Listening, port)
				}
			} else if socket, err := net.ListenPacket("udp", at); err == nil {
				sockets, answer.Listening = append(sockets, socket), append(answer.Listening, port)
				go arrived.read(socket, port.Port, order.Token)
			}
		}
		return answer, func() orders.EndPathsAnswer {
			if order.Expected > 0 {
				select {
				case <-arrived.complete:
				case <-time.After(time.Second):
				}
			}
			for _, socket := range sockets {
				_ = socket.Close()
			}
			arrived.Lock()
			defer arrived.Unlock()
			return orders.EndPathsAnswer{HasLasted: true, Arrived: slices.Collect(maps.Keys(arrived.seen))}
		}, nil
	})
}

// EndPaths returns when the ports are free again.
func (Node) EndPaths(order orders.EndPaths) (orders.EndPathsAnswer, error) {
	answer, err := release[orders.EndPathsAnswer](order.Token)
	return answer, kernel.Ignore(err, errEnded)
}

// TryPaths tries all at the same time.
func (Node) TryPaths(order orders.TryPaths) (answer orders.TryPathsAnswer, _ error) {
	ctx, cancel := context.WithDeadline(context.Background(), after(order.AttemptMs))
	defer cancel()
	answer.Tried = together(order.Paths, func(path orders.Path) orders.Tried {
		to := netip.AddrPortFrom(path.Address, uint16(path.Port)).String()
		switch path.Protocol {
		case "udp":
			// A single lost packet must not decide.
			for range 3 {
				if conn, err := dialAddress(ctx, ofNode, "udp", to, false); err == nil {
					_, _ = io.WriteString(conn, order.Token+" "+order.Node)
					_ = conn.Close()
				}
				time.Sleep(30 * time.Millisecond)
			}
			return orders.Tried{ID: path.ID, Outcome: "sent"}
		case "icmp":
			return orders.Tried{ID: path.ID, Outcome: ping(path.Address, after(order.AttemptMs))}
		}
		conn, err := dialAddress(ctx, ofNode, "tcp", to, true)
		outcome := outcomeOf(err)
		if err == nil {
			outcome, _ = "open", conn.Close()
		} else if outcome != "timeout" && outcome != "refused" {
			outcome = "unreachable"
		}
		return orders.Tried{ID: path.ID, Outcome: outcome}
	})
	return answer, nil
}

// ping asks once a second.
func ping(to netip.Addr, until time.Time) string {
	if isAnswered, err := kernel.Ping(netip.Addr{}, to, 0, until); err != nil {
		return "not-tried"
	} else if isAnswered {
		return "open"
	}
	return "timeout"
}
