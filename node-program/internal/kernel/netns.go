package kernel

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// ErrNoNetns is the error for the network namespace of a pod that has ended.
var ErrNoNetns = errors.New("there is no such network namespace")

// OpenNetns opens a network namespace. It fails with ErrNoNetns also for the plain file that an unmounted one leaves.
func OpenNetns(path string) (netns.NsHandle, error) {
	namespace, err := netns.GetFromPath(path)
	if err != nil {
		if store.IgnoreMissing(path, err) == nil {
			err = ErrNoNetns
		}
		return netns.None(), fmt.Errorf("opening %s: %w", path, err)
	}
	var system unix.Statfs_t
	if err = unix.Fstatfs(int(namespace), &system); err == nil && system.Type != unix.NSFS_MAGIC {
		err = ErrNoNetns
	}
	if err != nil {
		namespace.Close()
		return netns.None(), fmt.Errorf("opening %s: %w", path, err)
	}
	return namespace, nil
}

// EnterNetns moves this thread, which must be locked, into a network namespace. It fails as OpenNetns does.
func EnterNetns(path string) error {
	namespace, err := OpenNetns(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	return errs.Wrap(netns.Set(namespace), "entering %s", path)
}
