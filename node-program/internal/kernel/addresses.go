package kernel

import (
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// Host returns the range that has only this address.
func Host(address netip.Addr) netip.Prefix { return netip.PrefixFrom(address, address.BitLen()) }

// IPNet returns a range as netlink takes it.
func IPNet(prefix netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
}

// Addr converts one of netlink's addresses. That of nil is invalid.
func Addr(ip net.IP) netip.Addr {
	address, _ := netip.AddrFromSlice(ip)
	return address.Unmap()
}

// Prefix converts one of netlink's ranges. That of nil is invalid.
func Prefix(network *net.IPNet) netip.Prefix {
	if network == nil {
		return netip.Prefix{}
	}
	bits, _ := network.Mask.Size()
	return netip.PrefixFrom(Addr(network.IP), bits)
}

// FamilyOf returns netlink's number for the family of an address.
func FamilyOf(address netip.Addr) int {
	if address.Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}

// Addresses lists those that an interface has of a family.
func Addresses(link netlink.Link, family int) ([]netlink.Addr, error) {
	all, err := Whole(func() ([]netlink.Addr, error) { return netlink.AddrList(link, family) })
	return all, errs.Wrap(IgnoreUnsupported(err), "listing the addresses of %s", link.Attrs().Name)
}

// FindAddress returns an address of an interface, or nil if the interface lacks it.
func FindAddress(link netlink.Link, address netip.Addr) (*netlink.Addr, error) {
	all, err := Addresses(link, FamilyOf(address))
	for _, one := range all {
		if Addr(one.IP) == address {
			return &one, err
		}
	}
	return nil, err
}

// GiveAddress adds an address. It leaves one alone that the interface has, whatever its scope and length.
func GiveAddress(link netlink.Link, address netip.Prefix, scope netlink.Scope) error {
	if found, err := FindAddress(link, address.Addr()); found != nil || err != nil {
		return err
	}
	given := &netlink.Addr{IPNet: IPNet(address), Scope: int(scope)}
	if address.Addr().Is6() {
		given.Flags = unix.IFA_F_NODAD
	}
	return errs.Wrap(netlink.AddrAdd(link, given), "giving %s the address %s", link.Attrs().Name, address)
}

// TakeAddress removes a single address, if the interface has it.
func TakeAddress(link netlink.Link, address netip.Addr) error {
	err := errs.Ignore(netlink.AddrDel(link, &netlink.Addr{IPNet: IPNet(Host(address))}), unix.EADDRNOTAVAIL)
	return errs.Wrap(err, "taking %s from %s", address, link.Attrs().Name)
}
