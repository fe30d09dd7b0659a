package kernel

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// burst is the time for whose changes one call stands.
const burst = 200 * time.Millisecond

// WatchNetwork calls changed after a change of an interface, an address, a route, a tc filter or an rp_filter.
func WatchNetwork(changed func(), failed func(error)) error {
	return watch(unix.NETLINK_ROUTE, changed, failed, unix.RTNLGRP_LINK, unix.RTNLGRP_TC, unix.RTNLGRP_IPV4_NETCONF,
		unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE)
}

// WatchNftables calls changed after a change of a rule. iptables-legacy tells nobody of one.
func WatchNftables(changed func(), failed func(error)) error {
	return watch(unix.NETLINK_NETFILTER, changed, failed, unix.NFNLGRP_NFTABLES)
}

// watch subscribes to notifications. It looks at none of them, so the socket's buffer is small and may overflow.
func watch(protocol int, changed func(), failed func(error), groups ...int) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return fmt.Errorf("opening a socket for the kernel's notifications: %w", err)
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	address := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	for _, group := range groups {
		address.Groups |= 1 << (group - 1)
	}
	if err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 4096), unix.Bind(fd, address)); err != nil {
		return fmt.Errorf("subscribing to the kernel's notifications: %w", errors.Join(err, socket.Close()))
	}
	go func() {
		for scrap := make([]byte, 1); ; changed() {
			if _, err := socket.Read(scrap); errs.Ignore(err, unix.ENOBUFS) != nil {
				failed(fmt.Errorf("reading the kernel's notifications: %w", err))
				return
			}
			time.Sleep(burst)
			for err := error(nil); errs.Ignore(err, unix.ENOBUFS) == nil; {
				_, err = unix.Read(fd, scrap)
			}
		}
	}()
	return nil
}
