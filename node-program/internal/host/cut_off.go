package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// More files of a guard's folder. src/changes/guard/arm.sh writes the first two.
const peersFile, timeFile, lookoutFile, receiptFile = "peers", "seconds", "lookout", "receipt"

const kubeletPort = 10250

// lookout is what a guard needs to tell whether its node is cut off.
// The API is no witness: it answers on a server that is cut off, and may be down for everybody.
type lookout struct {
	Peers, Gateways []netip.Addr
	// IsWitnessed: two of them answered when the guard was armed. The silence of one may only mean that it is down.
	IsWitnessed bool
	Login       login
}

func readLookout() (l lookout, err error) {
	text, err := os.ReadFile(lookoutFile)
	if err != nil {
		return l, err
	}
	return l, errs.Wrap(json.Unmarshal(text, &l), "reading %s", lookoutFile)
}

// FindWitnesses writes whom the node reaches now, and where the operator comes from, into the current folder.
func FindWitnesses() error {
	// At a boot nobody is logged in, so the former login stays.
	l, err := readLookout()
	if err := errs.Ignore(err, os.ErrNotExist); err != nil {
		return err
	}
	if own, isKnown := ownLogin(); isKnown {
		l.Login = own
	}
	peers, peersErr := store.Text(peersFile)
	routes, routesErr := hostsRoutes()
	if err := errors.Join(peersErr, routesErr); err != nil {
		return err
	}
	l.Peers, l.Gateways = nil, nil
	for word := range strings.FieldsSeq(peers) {
		if peer, err := netip.ParseAddr(word); err == nil {
			l.Peers = append(l.Peers, peer)
		}
	}
	for _, one := range routes {
		via, has := netip.AddrFromSlice(kernel.Attribute(one.Message[unix.SizeofRtMsg:], unix.RTA_GATEWAY))
		if has && via.Is4() && strings.HasPrefix(one.Text, "default") && !slices.Contains(slices.Concat(l.Peers, l.Gateways), via) {
			l.Gateways = append(l.Gateways, via)
		}
	}
	l.IsWitnessed = len(l.Peers)+len(l.Gateways) >= 2 && len(l.answering(2, 2*time.Second)) == 2
	text, err := json.Marshal(l)
	if err != nil {
		return fmt.Errorf("encoding %s: %w", lookoutFile, err)
	}
	return store.Put(lookoutFile, string(text), 0o600)
}

// answering returns as soon as enough witnesses have answered. Where ping is closed, a node still answers at its kubelet's port,
// if only with a refusal. That is tried second, because the kubelet logs it.
func (l lookout) answering(enough int, patience time.Duration) (found []netip.Addr) {
	until := time.Now().Add(patience)
	answers := make(chan netip.Addr, 2*len(l.Peers)+len(l.Gateways))
	for _, one := range slices.Concat(l.Peers, l.Gateways) {
		go func() {
			isAnswered, err := kernel.Ping(netip.Addr{}, one, 0, until)
			if errs.Warn(err); isAnswered {
				answers <- one
			}
		}()
	}
	second, over := time.After(patience/4), time.After(patience)
	for len(found) < enough {
		select {
		case one := <-answers:
			if !slices.Contains(found, one) {
				found = append(found, one)
			}
		case <-second:
			for _, peer := range l.Peers {
				go func() {
					if connect("tcp", peer, until) == nil {
						answers <- peer
					}
				}()
			}
		case <-over:
			return found
		}
	}
	return found
}

// connect takes a refusal for an answer. With UDP nothing is sent: the kernel only finds a route and a port.
func connect(network string, to netip.Addr, until time.Time) error {
	connection, err := (&net.Dialer{Deadline: until}).Dial(network, netip.AddrPortFrom(to, kubeletPort).String())
	if err == nil {
		connection.Close()
	}
	return errs.Ignore(err, unix.ECONNREFUSED)
}

// reach is the result of one look at the node's way out.
type reach struct {
	isLost bool
	why    string
}

func (l lookout) look(patience time.Duration) reach {
	known := slices.Concat(l.Peers, l.Gateways)
	if l.Login.Client.IsGlobalUnicast() {
		known = append(known, l.Login.Client)
	}
	hasWay := func(to netip.Addr) bool { return connect("udp", to, time.Time{}) == nil }
	if len(known) > 0 && !slices.ContainsFunc(known, hasWay) {
		return reach{true, "it has no route or no free port for a connection"}
	}
	if found := l.answering(1, patience); len(found) > 0 {
		return reach{false, found[0].String() + " answers"}
	}
	if l.IsWitnessed {
		return reach{true, "no other node and no gateway answers"}
	}
	return reach{false, "it has its routes, and too few other machines to ask"}
}

// Watch runs when a guard comes due. It fails as soon as the node is cut off, and succeeds if that has not happened in 30 of the
// guard's times: an agent may start long after the operator's machine has gone.
func Watch() error {
	l, lookoutErr := readLookout()
	seconds, timeErr := store.Number(timeFile)
	if err := errors.Join(lookoutErr, timeErr); err != nil {
		return fmt.Errorf("can't look whether the node is cut off: %w", err)
	}
	logins := l.Login.listen()
	return watch(time.Duration(seconds)*time.Second, l.look, logins.inVain, func(why string) {
		errs.Warn(store.Put(receiptFile, "spared: "+why, 0o600))
	})
}

// watch decides after a twelfth of the guard's time, by which its timer is early. Trouble that begins later must last for half of
// that time, so that a switch that restarts stops no agent.
func watch(guardTime time.Duration, look func(time.Duration) reach, loginsInVain func() time.Duration, spare func(why string)) error {
	first, lasting := guardTime/12, guardTime/2
	var reached time.Time
	var evidence string
	isSpared := false
	// Looks are counted, because a starved process may use up the time for all of them in one.
	for begun, looks := time.Now(), 1; time.Since(begun) < 30*guardTime; looks++ {
		next := time.Now().Add(first / 4)
		now := look(first / 4)
		if !now.isLost {
			reached, evidence = time.Now(), now.why
		}
		time.Sleep(time.Until(next))
		switch inVain := loginsInVain(); {
		case looks < 4:
		case now.isLost && (reached.IsZero() || time.Since(reached) >= lasting):
			return errors.New(now.why)
		case inVain >= lasting || !isSpared && inVain >= first/4:
			return errors.New("the operator's machine gets no answer from SSH")
		case !isSpared:
			spare(evidence)
			isSpared = true
		}
	}
	return nil
}
