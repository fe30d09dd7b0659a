package store

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Lock is a kind of flock on a file.
type Lock struct {
	path string
	how  int
}

// During waits for the lock, and holds it for the work.
func (lock Lock) During(work func() error) error {
	fd, err := unix.Open(lock.path, unix.O_RDONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return fmt.Errorf("opening %s: %w", lock.path, err)
	}
	defer unix.Close(fd)
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(fd, lock.how)
	}
	if err != nil {
		return fmt.Errorf("locking %s: %w", lock.path, err)
	}
	return work()
}
