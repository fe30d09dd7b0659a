package pods

import (
	"bytes"
	"errors"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// Bridge is flannel's.
const Bridge = "cni0"

func joinBridge(link netlink.Link) error {
	bridge, err := kernel.Link(Bridge)
	if err == nil {
		err = netlink.LinkSetMaster(link, bridge)
	}
	if err == nil {
		err = netlink.LinkSetHairpin(link, true)
	}
	return errs.Wrap(err, "%s can't join %s", link.Attrs().Name, Bridge)
}

// IsBridged tells whether a pod's end was a port of the bridge when it was read.
func IsBridged(end netlink.Link) bool { return end.Attrs().MasterIndex != 0 }

// JoinBridge makes these ends ports of the bridge, and returns those that are. Only these may get Bypass: no policy would judge another.
func JoinBridge(ends []netlink.Link) (joined []netlink.Link, err error) {
	pace := kernel.Pacer()
	for _, end := range ends {
		pace()
		joinErr := joinBridge(end)
		if joinErr == nil {
			joined = append(joined, end)
		}
		err = errors.Join(err, kernel.UnlessGone(end.Attrs().Name, joinErr))
	}
	return joined, err
}

// ForgetBridge takes the bridge's MAC address out of a pod's ARP cache, unless its end has that address: without the bridge, the node
// would drop the pod's frames. They differ once a rollback has made the bridge again.
func ForgetBridge(end netlink.Link) error {
	bridge, err := kernel.FindLink(Bridge)
	if bridge == nil || bytes.Equal(bridge.Attrs().HardwareAddr, end.Attrs().HardwareAddr) {
		return err
	}
	return Each(func(pod Pod) error {
		if pod.Lxc() != end.Attrs().Name {
			return nil
		}
		return pod.tryInside(inside.forgetLearnt)
	})
}

// LeaveBridge is for a pod that Cilium carries.
func LeaveBridge(end netlink.Link) error {
	name := end.Attrs().Name
	return kernel.UnlessGone(name, errs.Wrap(netlink.LinkSetNoMaster(end), "taking %s off %s", name, Bridge))
}
