package openings

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
)

// A connection that is open shows nothing to the tap when its packets get lost, as large ones do beyond an MTU. Its socket knows.

type stall struct{ client, server netip.AddrPort }

// stallFinder counts each stalled connection once.
type stallFinder struct {
	known map[stall]bool
	dueMs int
}

// endIn reads `0100007F:1F90`. The kernel prints an address as words in its own byte order.
func endIn(text string) netip.AddrPort {
	digits, err := hex.DecodeString(strings.Replace(text, ":", "", 1))
	if err != nil || len(digits) != 6 && len(digits) != 18 {
		return netip.AddrPort{}
	}
	var octets []byte
	for word := range slices.Chunk(digits[:len(digits)-2], 4) {
		octets = binary.NativeEndian.AppendUint32(octets, binary.BigEndian.Uint32(word))
	}
	address, _ := netip.AddrFromSlice(octets)
	return netip.AddrPortFrom(address.Unmap(), binary.BigEndian.Uint16(digits[len(digits)-2:]))
}

// stallsIn finds the connections in /proc/net/tcp whose data was sent four times in vain. Sockets that listen come first there.
func stallsIn(sockets io.Reader) (stalls []stall, _ error) {
	const listening, synSent, synReceived = "0A", "02", "03"
	served := map[uint16]bool{}
	rows := bufio.NewScanner(sockets)
	for rows.Scan() {
		words := strings.Fields(rows.Text())
		if len(words) < 7 || words[0] == "sl" {
			continue
		}
		// These numbers have eight digits each. A FIN alone counts as one byte.
		state, unacknowledged, repeats := words[3], words[4], words[6]
		if state == listening {
			served[endIn(words[1]).Port()] = true
		} else if state != synSent && state != synReceived && unacknowledged >= "00000002" && repeats >= "00000003" {
			one := stall{endIn(words[1]), endIn(words[2])}
			if served[one.client.Port()] {
				one = stall{one.server, one.client}
			}
			stalls = append(stalls, one)
		}
	}
	return stalls, errs.Wrap(rows.Err(), "reading a pod's sockets")
}

func stallsOf(pod pods.Pod) (stalls []stall, _ error) {
	if err := kernel.EnterNetns(pod.Netns); err != nil {
		return nil, errs.Ignore(err, kernel.ErrNoNetns)
	}
	err := errs.Each([]string{"tcp", "tcp6"}, func(name string) error {
		file, err := os.Open("/proc/thread-self/net/" + name)
		if err != nil {
			return errs.Ignore(err, os.ErrNotExist)
		}
		defer file.Close()
		// A pod's owner chooses how many sockets it has.
		own, err := stallsIn(io.LimitReader(file, 4<<20))
		stalls = append(stalls, own...)
		return err
	})
	return stalls, err
}

// look reads the sockets of all pods. It then rests 300 times as long as it has worked.
func (finder *stallFinder) look(t *table, running []pods.Pod, nowMs int) error {
	if nowMs < finder.dueMs {
		return nil
	}
	now := map[stall]bool{}
	var began, ended unix.Timespec
	err := kernel.OnOwnThread(func() error {
		return errors.Join(unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &began), errs.Each(running, func(pod pods.Pod) error {
			stalls, err := stallsOf(pod)
			for _, one := range stalls {
				now[one] = true
			}
			return err
		}), unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ended))
	})
	for one := range now {
		if client, server, port := one.client.Addr(), one.server.Addr(), int(one.server.Port()); !finder.known[one] && client.IsValid() && server.IsValid() {
			t.add(requests.Opening{Client: client, SeenAs: client, Called: server, CalledPort: port, Server: server, Port: port, Protocol: "tcp", Outcome: "stalled"}, nowMs)
		}
	}
	finder.known, finder.dueMs = now, nowMs+max(2000, int(300*time.Duration(ended.Nano()-began.Nano())/time.Millisecond))
	return err
}
