package openings

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
)

const lookEvery, settleEveryMs, mostProblems = 250 * time.Millisecond, 2000, 5

type listener struct {
	*table
	tap *tap
	// refusals is nil if the log can't be read.
	refusals        *refusalLog
	drops           dropLog
	stalls          stallFinder
	known           pods.Cache
	lost, settledMs int
	problems        []string
}

func (l *listener) note(err error) {
	if err == nil {
		return
	}
	if text := fmt.Sprintf("%.200s", errs.OneLine(err)); len(l.problems) < mostProblems && !slices.Contains(l.problems, text) {
		l.problems = append(l.problems, text)
	}
}

func (l *listener) look(isLast bool) {
	nowMs := int(time.Now().UnixMilli())
	running, hasChanged, err := l.known.List()
	if l.note(err); hasChanged {
		for _, pod := range running {
			for _, address := range pod.Addresses {
				l.podAt[address] = pod.String()
			}
		}
	}
	// Read before the tap, and applied after it: the tap has seen each of these packets first.
	var logged []packet
	if l.refusals != nil {
		logged, err = l.refusals.drain()
		// It is a sample, so a full socket loses nothing that matters.
		l.note(errs.Wrap(errs.Ignore(err, unix.ENOBUFS), "reading NFLOG"))
	}
	lost, err := l.tap.drain(func(data []byte, atMs int, isOutgoing bool) {
		if p, counts := read(data); counts {
			l.see(p, atMs, isOutgoing)
		}
	})
	if l.lost += lost; lost > 0 {
		l.blindMs = int(time.Now().UnixMilli())
	}
	for _, p := range logged {
		l.seeRefused(p, nowMs)
	}
	l.note(errors.Join(err, l.drops.look(l.table, nowMs, isLast), l.stalls.look(l.table, running, nowMs)))
	// That goes through all that are open.
	if isLast || nowMs-l.settledMs >= settleEveryMs {
		l.settledMs = nowMs
		l.settle(nowMs, isLast)
	}
}

// Listen listens until end is called, which returns what was seen. Its sockets last as long as the process.
func Listen() (end func() requests.ReadOpeningsAnswer, _ error) {
	tap, err := openTap()
	if err != nil {
		return nil, err
	}
	l := &listener{table: newTable(), tap: tap}
	l.refusals, err = openRefusalLog()
	l.note(err)
	ending, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for ticks := time.Tick(lookEvery); ; {
			select {
			case <-ticks:
				l.look(false)
			case <-ending:
				l.look(true)
				return
			}
		}
	}()
	return func() requests.ReadOpeningsAnswer {
		close(ending)
		<-ended
		answer := requests.ReadOpeningsAnswer{LostPackets: l.lost, LeftOut: l.leftOut, Problems: l.problems}
		for _, row := range l.rows {
			answer.Openings = append(answer.Openings, *row)
		}
		return answer
	}, nil
}
