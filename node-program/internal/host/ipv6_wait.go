package host

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

// ipv6Wait waits while IPv6 is off on a link. NetworkManager switches it off and on again just after a link comes up.
// Meanwhile the kernel refuses the link's IPv6 addresses and routes with EACCES.
// All changes share one limit, so that a link on which IPv6 stays off does not use up the guard's time.
type ipv6Wait struct{ spent time.Duration }

// around makes a change, and repeats it while the kernel refuses it and the limit is not reached.
func (wait *ipv6Wait) around(change func() error) error {
	const limit, pause = 2 * time.Second, 20 * time.Millisecond
	for {
		if err := change(); !errors.Is(err, unix.EACCES) || wait.spent >= limit {
			return err
		}
		time.Sleep(pause)
		wait.spent += pause
	}
}
