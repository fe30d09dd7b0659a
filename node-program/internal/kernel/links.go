// Package kernel reads and changes a node's network: by netlink, and by the files of /proc and /sys.
package kernel

import (
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// Whole repeats a dump that a change has interrupted: at first at once, and then with pauses for a second.
func Whole[T any](dump func() (T, error)) (all T, err error) {
	for try := range 80 {
		if try >= 30 {
			time.Sleep(20 * time.Millisecond)
		}
		if all, err = dump(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// IgnoreUnsupported returns nil if a dump has failed because the kernel lacks the family or the feature, and so has nothing of it.
// netfilter says so with EINVAL.
func IgnoreUnsupported(err error) error {
	return errs.Ignore(err, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT, unix.EOPNOTSUPP, unix.EINVAL)
}

// Links lists the node's interfaces.
func Links() ([]netlink.Link, error) {
	links, err := Whole(netlink.LinkList)
	return links, errs.Wrap(err, "listing the interfaces")
}

// AsErrno turns the library's error for a missing interface into ENODEV, which the kernel gives for a change of one.
func AsErrno(err error) error {
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return unix.ENODEV
	}
	return err
}

// Link returns an interface that must exist. Otherwise it fails with ENODEV.
func Link(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("looking up %s: %w", name, AsErrno(err))
	}
	return link, nil
}

// FindLink returns an interface, or nil if the node has none of that name.
func FindLink(name string) (netlink.Link, error) {
	link, err := Link(name)
	return link, errs.Ignore(err, unix.ENODEV)
}

// FindLinkAt returns an interface, or nil if the node has none with that index.
func FindLinkAt(index int) (netlink.Link, error) {
	if index <= 0 {
		return nil, nil
	}
	link, err := netlink.LinkByIndex(index)
	if err != nil {
		return nil, errs.Wrap(errs.Ignore(AsErrno(err), unix.ENODEV), "looking up interface %d", index)
	}
	return link, nil
}

// Has tells whether the node has this interface.
func Has(name string) (bool, error) {
	link, err := FindLink(name)
	return link != nil, err
}

// UnlessGone returns the error of some work on an interface, or nil if that interface has gone meanwhile.
func UnlessGone(name string, err error) error {
	if err == nil {
		return nil
	}
	if isThere, lookErr := Has(name); isThere || lookErr != nil {
		return errors.Join(err, lookErr)
	}
	return nil
}

// SetUp sets an interface up.
func SetUp(link netlink.Link) error {
	return errs.Wrap(netlink.LinkSetUp(link), "setting %s up", link.Attrs().Name)
}

// DeleteLink deletes an interface. One that has gone, as with its peer, is no failure.
func DeleteLink(link netlink.Link) error {
	return errs.Wrap(errs.Ignore(netlink.LinkDel(link), unix.ENODEV), "deleting %s", link.Attrs().Name)
}
