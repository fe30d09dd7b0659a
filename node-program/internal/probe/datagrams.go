package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/holder"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// counter is a table in a pod, or in the node. It drops what it counts, so no server gets a datagram, and it touches no other packet.
type counter struct {
	requests.Sink
	chain *nftables.Chain
}

// newCounter counts before a pod's own rules, which are none of our business, and after a node's firewall, which is.
func newCounter(sink requests.Sink, table *nftables.Table) counter {
	priority := nftables.ChainPriority(-450)
	if sink.Netns == ofNode {
		sink.Netns, priority = "/proc/self/ns/net", 450
	}
	return counter{sink, &nftables.Chain{Table: table, Name: "input", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: &priority}}
}

func (c counter) with(work func(*nftables.Conn) error) error {
	namespace, err := kernel.OpenNetns(c.Netns)
	if err != nil {
		return err
	}
	defer namespace.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(namespace)))
	if err == nil {
		err = errors.Join(work(conn), conn.Flush())
	}
	return errs.Wrap(err, "using nftables in %s", c.Netns)
}

func (c counter) put(conn *nftables.Conn) error {
	conn.AddTable(c.chain.Table)
	conn.AddChain(c.chain)
	add := func(parts ...expr.Any) {
		conn.AddRule(&nftables.Rule{Table: c.chain.Table, Chain: c.chain, Exprs: parts})
	}
	// In the hook input, fragments are one datagram again. Those of IPv6 only while conntrack is on, as it is for any rule that names it.
	if c.chain.Table.Family == nftables.TableFamilyIPv6 {
		add(&expr.Ct{Register: 1, Key: expr.CtKeySTATE})
	}
	for number, mark := range c.Marks {
		add(&expr.Meta{Register: 1, Key: expr.MetaKeyL4PROTO}, &expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_UDP}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 8, Len: uint32(len(mark))},
			&expr.Cmp{Register: 1, Data: []byte(mark)}, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})
		// The kernel answers each rule, and a socket has room for only so many answers.
		if number%32 == 31 {
			if err := conn.Flush(); err != nil {
				return fmt.Errorf("adding rules: %w", err)
			}
		}
	}
	return nil
}

// take reads the counts, and removes the table. A pod with NET_ADMIN can change that, so only its own marks count.
func (c counter) take() (counts []requests.Count, err error) {
	err = c.with(func(conn *nftables.Conn) error {
		rules, err := conn.GetRules(c.chain.Table, c.chain)
		for _, rule := range rules {
			if len(rule.Exprs) != 6 {
				continue
			}
			mark, isMark := rule.Exprs[3].(*expr.Cmp)
			if count, isCount := rule.Exprs[4].(*expr.Counter); isMark && isCount && slices.Contains(c.Marks, string(mark.Data)) {
				counts = append(counts, requests.Count{Mark: string(mark.Data), Packets: int(min(count.Packets, 1<<30))})
			}
		}
		conn.DelTable(c.chain.Table)
		return errs.Wrap(err, "reading the counts")
	})
	return counts, errs.Tolerate(errs.Ignore(err, kernel.ErrNoNetns))
}

// ExpectDatagrams begins to count in the pods, and answers with the namespaces that count.
func (Node) ExpectDatagrams(request requests.ExpectDatagrams) (requests.ExpectDatagramsAnswer, error) {
	table := &nftables.Table{Name: "cni_migrate_" + request.Token, Family: nftables.TableFamilyIPv4}
	if request.IsIPv6 {
		table.Family = nftables.TableFamilyIPv6
	}
	end := func() (answer requests.CountDatagramsAnswer, _ error) {
		counted, err := tryTogether(request.Sinks, func(sink requests.Sink) ([]requests.Count, error) { return newCounter(sink, table).take() })
		answer.Counted = slices.Concat(counted...)
		return answer, err
	}
	return holder.Hold(request, request.Token, request.ForMs, func() (answer requests.ExpectDatagramsAnswer, _ holder.Ender[requests.CountDatagramsAnswer], _ error) {
		// A pod may have ended, and a kernel may lack nftables.
		failures := together(request.Sinks, func(sink requests.Sink) error {
			one := newCounter(sink, table)
			return one.with(one.put)
		})
		for at, sink := range request.Sinks {
			if errs.Warn(errs.Ignore(failures[at], kernel.ErrNoNetns)); failures[at] == nil {
				answer.Expecting = append(answer.Expecting, sink.Netns)
			}
		}
		return answer, end, nil
	})
}

// CountDatagrams ends the counting.
func (Node) CountDatagrams(request requests.CountDatagrams) (requests.CountDatagramsAnswer, error) {
	answer, err := holder.Release[requests.CountDatagramsAnswer](request.Token)
	return answer, errs.Ignore(err, holder.ErrEnded)
}

// SendDatagrams sends from each source. It uses one socket for all sizes, so that a Service gives them to one pod.
// What the sender's routes or rules refuse counts as sent, and is lost.
func (Node) SendDatagrams(request requests.SendDatagrams) (answer requests.SendDatagramsAnswer, _ error) {
	var targets []requests.Target
	for _, source := range request.Sources {
		targets = append(targets, source.Target)
	}
	flows.NoteProbed(0, targets...)
	ctx, cancel := context.WithDeadline(context.Background(), after(10_000))
	defer cancel()
	answer.Sent = slices.Concat(together(request.Sources, func(source requests.Source) (sent []string) {
		conn, err := dial(ctx, source.Target, "udp", false)
		if errors.Is(err, kernel.ErrNoNetns) {
			return nil
		}
		if err == nil {
			defer conn.Close()
		}
		for _, one := range source.Datagrams {
			if conn != nil {
				_, err = fmt.Fprintf(conn, "%-*s", one.Bytes, one.Mark)
			}
			if errs.IsLocalFault(err) {
				errs.Warn(err)
			} else {
				sent = append(sent, one.Mark)
			}
		}
		return sent
	})...)
	return answer, nil
}
