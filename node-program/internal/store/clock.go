package store

import (
	"fmt"
	"os"
	"time"

	"cni-migrate/node-program/internal/errs"
)

// Clock is the node's uptime, in which all its files count. In LXC that is not the kernel's CLOCK_BOOTTIME.
type Clock struct {
	opened   time.Time
	openedMs int
}

// OpenClock reads the uptime for the first time.
func OpenClock() (Clock, error) {
	nowMs, err := readUptimeMs()
	return Clock{time.Now(), nowMs}, err
}

func readUptimeMs() (int, error) {
	text, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0, err
	}
	var seconds, hundredths int
	_, err = fmt.Sscanf(string(text), "%d.%d", &seconds, &hundredths)
	return seconds*1000 + hundredths*10, errs.Wrap(err, "reading /proc/uptime")
}

// NowMs reads the uptime. If that fails, it counts on from the first reading: a switch must not end half-way.
func (clock Clock) NowMs() int {
	nowMs, err := readUptimeMs()
	if err != nil {
		errs.Warn(err)
		return clock.openedMs + int(time.Since(clock.opened).Milliseconds())
	}
	return nowMs
}

// Until returns the time that is left until this uptime.
func (clock Clock) Until(atMs int) time.Duration {
	return time.Duration(atMs-clock.NowMs()) * time.Millisecond
}
