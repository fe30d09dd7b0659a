package pods

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
)

// Bridge is flannel's.
const Bridge = "cni0"

// inside is a pod's network namespace. Its owner may have chosen anything in it.
type inside struct {
	*netlink.Handle
	namespace netns.NsHandle
	eth0      netlink.Link
}

func (pod Pod) enter(work func(inside) error) error {
	namespace, err := netns.GetFromPath(pod.Netns)
	if err != nil {
		return err
	}
	defer func() { _ = namespace.Close() }()
	socket, err := netlink.NewHandleAt(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer socket.Close()
	eth0, err := socket.LinkByName("eth0")
	if err != nil {
		return fmt.Errorf("eth0: %w", err)
	}
	return work(inside{socket, namespace, eth0})
}

// nodeEnd finds the other end of eth0. A pod with NET_ADMIN chooses what its eth0 is, and its peer's index.
// So the node's end must lead to this pod.
func (in inside) nodeEnd() (netlink.Link, error) {
	link, err := netlink.LinkByIndex(in.eth0.Attrs().ParentIndex)
	// Reading the link has given the namespace its number.
	number, unknown := netlink.GetNetNsIdByFd(int(in.namespace))
	if err != nil || unknown != nil || number < 0 || link.Type() != "veth" ||
		link.Attrs().NetNsID != number || link.Attrs().ParentIndex != in.eth0.Attrs().Index {
		return nil, errors.New("its eth0 is not the veth that flannel made")
	}
	return link, nil
}

// adoptableEnd is nodeEnd for an adoption. An agent that starts deletes every veth whose indexes mirror those of an lxc
// interface. On a node that is a container, that can be the node's own eth0. So such a pod's end gets another index first.
func (in inside) adoptableEnd() (netlink.Link, error) {
	link, err := in.nodeEnd()
	if err != nil {
		return nil, err
	}
	if mirror, err := netlink.LinkByIndex(in.eth0.Attrs().Index); err != nil || mirror.Attrs().ParentIndex != link.Attrs().Index {
		return link, nil
	}
	if err := kernel.Urgently(func() error { return in.renumber(link) }); err != nil {
		return nil, err
	}
	if in.eth0, err = in.LinkByName("eth0"); err != nil {
		return nil, err
	}
	return in.nodeEnd()
}

// A visit to another namespace gives an interface another index, if its own is taken when it returns.
// The pod is without a link for about 0.1 s.
func (in inside) renumber(link netlink.Link) error {
	own, err := netns.Get()
	if err != nil {
		return err
	}
	defer func() { _ = own.Close() }()
	if err := netlink.LinkSetNsFd(link, int(in.namespace)); err != nil {
		return err
	}
	name := link.Attrs().Name
	holder := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "cni-migrate", Index: link.Attrs().Index}}
	// The interface must return whatever becomes of the holder.
	held := netlink.LinkAdd(holder)
	err = kernel.InOrder(
		func() (err error) { link, err = in.LinkByName(name); return err },
		func() error { return in.LinkSetNsFd(link, int(own)) },
		func() (err error) { link, err = kernel.Link(name); return err },
		func() error { return joinBridge(link) },
		func() error { return netlink.LinkSetUp(link) },
	)
	in.askAgain(name)
	if held == nil {
		held = netlink.LinkDel(holder)
	}
	return errors.Join(err, held)
}

func joinBridge(link netlink.Link) error {
	bridge, err := kernel.Link(Bridge)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetMaster(link, bridge); err != nil {
		return err
	}
	return netlink.LinkSetHairpin(link, true)
}

// A pod that loses its link forgets its neighbours. If it asks for one before both ends carry packets again,
// it would wait a second for the answer. A bridge whose only port was gone needs a moment too, which no state shows.
func (in inside) askAgain(name string) {
	isUp := func(link netlink.Link, err error) bool { return err == nil && link.Attrs().OperState == netlink.OperUp }
	for limit := time.Now().Add(300 * time.Millisecond); time.Now().Before(limit); kernel.Sleep(2 * time.Millisecond) {
		if isUp(netlink.LinkByName(name)) && isUp(in.LinkByName("eth0")) {
			break
		}
	}
	// Reading it lets the kernel finish what its carrier began.
	kernel.Has(Bridge)
	for round := 0; round < 30 && in.forgetNeighbours(netlink.NUD_INCOMPLETE); round++ {
		kernel.Sleep(10 * time.Millisecond)
	}
}

// One that can't be deleted has gone by itself.
func (in inside) forgetNeighbours(states int) (hadAny bool) {
	all, _ := kernel.Whole(func() ([]netlink.Neigh, error) { return in.NeighList(in.eth0.Attrs().Index, netlink.FAMILY_ALL) })
	for _, one := range all {
		if one.State&states != 0 {
			_ = in.NeighDel(&netlink.Neigh{LinkIndex: one.LinkIndex, Family: one.Family, IP: one.IP})
			hadAny = true
		}
	}
	return hadAny
}

// Linux before 6.2 renames only an interface that is down. That takes a millisecond.
func (pod Pod) rename(link netlink.Link, name string) error {
	if err := netlink.LinkSetName(link, name); !errors.Is(err, unix.EBUSY) {
		return err
	}
	err := kernel.Urgently(func() error {
		return errors.Join(netlink.LinkSetDown(link), netlink.LinkSetName(link, name), netlink.LinkSetUp(link))
	})
	_ = pod.enter(func(in inside) error { in.askAgain(name); return nil })
	return err
}

// former reads the alias that an adoption leaves for the rollback. A pod that Cilium's plugin started has none.
func former(link netlink.Link) (name string, mac net.HardwareAddr) {
	name, text, _ := strings.Cut(link.Attrs().Alias, " ")
	mac, _ = net.ParseMAC(text)
	return name, mac
}

// Ends lists the node's ends of all pods that Cilium knows.
func Ends() (ends []netlink.Link, err error) {
	links, err := kernel.Links()
	for _, link := range links {
		if name := link.Attrs().Name; len(name) == 15 && strings.HasPrefix(name, "lxc") {
			ends = append(ends, link)
		}
	}
	return ends, err
}

// KeepLinksUp is for the time in which flannel carries the pods: nothing that the agent does may cut one off.
func KeepLinksUp() error {
	ends, err := Ends()
	for _, link := range ends {
		if link.Attrs().Flags&net.FlagUp == 0 {
			err = errors.Join(err, kernel.Ignore(netlink.LinkSetUp(link), unix.ENODEV))
		}
	}
	return err
}

// RenumberAhead comes before the first adoption: beside those, such a pod can be cut off for half a second.
// What fails here, its adoption tries again and reports.
func RenumberAhead() {
	for _, pod := range List() {
		if !kernel.Has(pod.Lxc()) {
			_ = pod.enter(func(in inside) error { _, err := in.adoptableEnd(); return err })
		}
	}
}
