package openings

import (
	"bytes"
	"net/netip"
	"regexp"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
)

// dropLog takes samples of what Cilium drops. Each report costs its agent time, so a flood ends a sample early.
type dropLog struct {
	monitor *cilium.Monitor
	beganMs int
	lines   int
}

const dropsOfSample, sampleEveryMs = 1000, 60_000

var dropLine = regexp.MustCompile(`(?m)^xx drop \(([ -~]{1,60}?)\) flow .* (\S+) -> (\S+) (?:tcp SYN|udp)$`)

func (t *table) seeDrops(said []byte, atMs int) {
	for _, line := range dropLine.FindAllSubmatch(said, dropsOfSample) {
		from, fromErr := netip.ParseAddrPort(string(line[2]))
		if to, err := netip.ParseAddrPort(string(line[3])); fromErr == nil && err == nil {
			t.drops[from] = drop{"Cilium: " + string(line[1]), to, atMs}
		}
	}
}

func (log *dropLog) look(t *table, nowMs int, isLast bool) (err error) {
	if nowMs-log.beganMs >= sampleEveryMs && !isLast {
		if log.beganMs, log.lines = nowMs, 0; log.monitor == nil {
			log.monitor, err = cilium.StartMonitor(false, "--numeric", "--type", "drop")
			return errs.Ignore(err, cilium.ErrSilent)
		}
	}
	if log.monitor == nil {
		return nil
	}
	read := log.monitor.Read
	if isLast || log.lines >= dropsOfSample || !log.monitor.Runs() {
		read, log.monitor = log.monitor.Stop, nil
	}
	said, err := read()
	t.seeDrops(said, nowMs)
	log.lines += bytes.Count(said, []byte("\n"))
	return err
}
