package kernel

import (
	"errors"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// OnOwnThread runs work that changes its thread. That thread ends with it.
func OnOwnThread(work func() error) error {
	ended := make(chan error)
	go func() {
		runtime.LockOSThread()
		ended <- work()
	}()
	return <-ended
}

// Urgently runs work ahead of the pods that keep the CPUs busy. Where the host forbids that, the work waits its turn.
func Urgently(work func() error) error {
	return OnOwnThread(func() error {
		err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0)
		errs.Warn(errs.Wrap(errs.Ignore(err, unix.EPERM, unix.EACCES, unix.ENOSYS), "raising a thread's priority"))
		return work()
	})
}

// Sleep sleeps in the kernel. Go's timers wake a thread through another, which has no priority.
func Sleep(duration time.Duration) {
	left := unix.NsecToTimespec(max(0, duration.Nanoseconds()))
	for err := error(unix.EINTR); errors.Is(err, unix.EINTR); {
		err = unix.Nanosleep(&left, &left)
	}
}
