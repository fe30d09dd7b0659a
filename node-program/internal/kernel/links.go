// Package kernel reads and changes a node's network: by netlink, and by the files of /proc and /sys.
package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Whole repeats a dump that a change has interrupted.
func Whole[T any](dump func() (T, error)) (all T, err error) {
	for range 30 {
		if all, err = dump(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

// Links lists the node's interfaces.
func Links() ([]netlink.Link, error) { return Whole(netlink.LinkList) }

// Link finds one of them.
func Link(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return link, nil
}

// Has tells whether the node has this interface.
func Has(name string) bool {
	_, err := netlink.LinkByName(name)
	return err == nil
}

// Ignore turns these errors into a success.
func Ignore(err error, harmless ...error) error {
	for _, one := range harmless {
		if errors.Is(err, one) {
			return nil
		}
	}
	return err
}

// InOrder stops at the first step that fails.
func InOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Host is the range that has only this address.
func Host(address netip.Addr) netip.Prefix { return netip.PrefixFrom(address, address.BitLen()) }

// IPNet is a range as netlink takes it.
func IPNet(prefix netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
}

// Addr is invalid for a nil address.
func Addr(ip net.IP) netip.Addr {
	address, _ := netip.AddrFromSlice(ip)
	return address.Unmap()
}

// Prefix is the reverse of IPNet.
func Prefix(network *net.IPNet) netip.Prefix {
	if network == nil {
		return netip.Prefix{}
	}
	bits, _ := network.Mask.Size()
	return netip.PrefixFrom(Addr(network.IP), bits)
}

// FamilyOf is netlink's number for the family of an address.
func FamilyOf(address netip.Addr) int {
	if address.Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}

// FindAddress returns nil if the interface lacks it.
func FindAddress(link netlink.Link, address netip.Addr) (*netlink.Addr, error) {
	all, err := Whole(func() ([]netlink.Addr, error) { return netlink.AddrList(link, FamilyOf(address)) })
	for _, one := range all {
		if Addr(one.IP) == address {
			return &one, err
		}
	}
	return nil, err
}

// GiveAddress leaves one alone that the interface has, whatever its scope and length.
func GiveAddress(link netlink.Link, address netip.Prefix, scope netlink.Scope) error {
	if found, err := FindAddress(link, address.Addr()); found != nil || err != nil {
		return err
	}
	given := &netlink.Addr{IPNet: IPNet(address), Scope: int(scope)}
	if address.Addr().Is6() {
		given.Flags = unix.IFA_F_NODAD
	}
	if err := netlink.AddrAdd(link, given); err != nil {
		return fmt.Errorf("%s can't get %s: %w", link.Attrs().Name, address, err)
	}
	return nil
}

// TakeAddress removes a single address, if the interface has it.
func TakeAddress(link netlink.Link, address netip.Addr) error {
	return Ignore(netlink.AddrDel(link, &netlink.Addr{IPNet: IPNet(Host(address))}), unix.EADDRNOTAVAIL)
}

// LetWatchersRead waits up to a second until those who watch interfaces have read their news.
// If flannel's socket overflows, K3s crashes (flannel#2549). It holds the changes of about ten interfaces.
func LetWatchersRead() {
	for limit := time.Now().Add(time.Second); hasUnreadNews() && time.Now().Before(limit); {
		time.Sleep(5 * time.Millisecond)
	}
}

func hasUnreadNews() bool {
	sockets, _ := os.ReadFile("/proc/net/netlink")
	for line := range strings.Lines(string(sockets)) {
		// sk Eth Pid Groups Rmem
		if words := strings.Fields(line); len(words) > 4 && words[1] == "0" && words[3] == "00000001" && words[4] != "0" {
			return true
		}
	}
	return false
}

// OnOwnThread is for work that changes its thread. That thread ends with it.
func OnOwnThread(work func() error) error {
	ended := make(chan error)
	go func() {
		runtime.LockOSThread()
		ended <- work()
	}()
	return <-ended
}

// Urgently keeps the work from waiting for a CPU that pods keep busy. Where that is not allowed, it waits.
func Urgently(work func() error) error {
	return OnOwnThread(func() error {
		_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0)
		return work()
	})
}

// Sleep is the kernel's own. Go's timers wake a thread through another, which has no priority.
func Sleep(duration time.Duration) {
	left := unix.NsecToTimespec(max(0, duration.Nanoseconds()))
	for errors.Is(unix.Nanosleep(&left, &left), unix.EINTR) {
	}
}
