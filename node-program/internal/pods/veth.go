package pods

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// inside is a pod's network namespace. Its owner may have chosen anything in it.
type inside struct {
	*netlink.Handle
	namespace netns.NsHandle
	eth0      netlink.Link
}

// enter lets the work read and change the pod's network. The work itself runs in the node's.
func (pod Pod) enter(work func(inside) error) error {
	namespace, err := kernel.OpenNetns(pod.Netns)
	if err != nil {
		return err
	}
	defer namespace.Close()
	in := inside{namespace: namespace}
	// netlink.NewHandleAt would keep only the text of an error.
	err = kernel.OnOwnThread(func() (err error) {
		if err = netns.Set(namespace); err == nil {
			in.Handle, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		}
		return errs.Wrap(err, "opening a socket in %s", pod.Netns)
	})
	if err != nil {
		return err
	}
	defer in.Close()
	if in.eth0, err = in.link("eth0"); err != nil {
		return err
	}
	return work(in)
}

func (in inside) link(name string) (netlink.Link, error) {
	link, err := in.LinkByName(name)
	return link, errs.Wrap(kernel.AsErrno(err), "looking up its %s", name)
}

// hasEnded tells whether entering a pod has failed because its namespace or its eth0 has gone.
func hasEnded(err error) bool {
	return errors.Is(err, kernel.ErrNoNetns) || errors.Is(err, unix.ENODEV)
}

// tryInside enters the pod, and fails only for a fault of the node: what a pod has done to its own end must not stop a rollback.
func (pod Pod) tryInside(work func(inside) error) error {
	return errs.Tolerate(errs.Wrap(errs.Ignore(pod.enter(work), kernel.ErrNoNetns, unix.ENODEV), "in %s", pod))
}

// nodeEnd finds the other end of eth0. A pod with NET_ADMIN chooses what its eth0 is, and its peer's index.
// So the node's end must lead to this pod.
func (in inside) nodeEnd() (netlink.Link, error) {
	link, err := kernel.FindLinkAt(in.eth0.Attrs().ParentIndex)
	if err != nil {
		return nil, err
	}
	// Reading the link has given the namespace its number.
	number, err := netlink.GetNetNsIdByFd(int(in.namespace))
	if err != nil {
		return nil, fmt.Errorf("reading the number of its namespace: %w", err)
	}
	if link == nil || number < 0 || link.Type() != "veth" || link.Attrs().NetNsID != number || link.Attrs().ParentIndex != in.eth0.Attrs().Index {
		return nil, errors.New("its eth0 is not the veth that flannel made")
	}
	return link, nil
}

// adoptableEnd finds the other end of eth0 for an adoption. An agent that starts deletes every veth whose indexes mirror those of an
// lxc interface. On a node that is a container, that can be the node's own eth0. So such a pod's end gets another index first.
func (in inside) adoptableEnd() (netlink.Link, error) {
	link, err := in.nodeEnd()
	if err != nil {
		return nil, err
	}
	if mirror, err := kernel.FindLinkAt(in.eth0.Attrs().Index); mirror == nil || mirror.Attrs().ParentIndex != link.Attrs().Index {
		return link, err
	}
	if err := kernel.Urgently(func() error { return in.renumber(link) }); err != nil {
		return nil, fmt.Errorf("giving %s another index: %w", link.Attrs().Name, err)
	}
	if in.eth0, err = in.link("eth0"); err != nil {
		return nil, err
	}
	return in.nodeEnd()
}

// renumber gives the node's end another index. A visit to another namespace does that, if its own is taken when it returns.
// The pod is without a link for about 0.1 s.
func (in inside) renumber(link netlink.Link) error {
	own, err := netns.Get()
	if err != nil {
		return fmt.Errorf("opening the node's namespace: %w", err)
	}
	defer own.Close()
	if err := netlink.LinkSetNsFd(link, int(in.namespace)); err != nil {
		return fmt.Errorf("moving it into the pod: %w", err)
	}
	name := link.Attrs().Name
	holder := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "cni-migrate", Index: link.Attrs().Index}}
	// The interface must return whatever becomes of the holder.
	holderErr := errs.Wrap(netlink.LinkAdd(holder), "taking its index")
	err = errs.InOrder(
		func() (err error) { link, err = in.link(name); return err },
		func() error { return errs.Wrap(in.LinkSetNsFd(link, int(own)), "moving it back") },
		func() (err error) { link, err = kernel.Link(name); return err },
		func() error { return joinBridge(link) },
		func() error { return kernel.SetUp(link) },
	)
	errs.Warn(in.askAgain(name))
	if holderErr == nil {
		holderErr = kernel.DeleteLink(holder)
	}
	return errors.Join(err, holderErr)
}

// askAgain makes the pod ask for its neighbours again, once both ends carry packets. It forgot them when it lost its link, and
// would wait a second for the answer to an early question. A bridge whose only port was gone needs a moment too, which no state shows.
func (in inside) askAgain(name string) error {
	isUp := func(link netlink.Link, err error) bool { return err == nil && link.Attrs().OperState == netlink.OperUp }
	for limit := time.Now().Add(300 * time.Millisecond); time.Now().Before(limit); kernel.Sleep(2 * time.Millisecond) {
		if isUp(kernel.Link(name)) && isUp(in.link("eth0")) {
			break
		}
	}
	// Reading it lets the kernel finish what its carrier began.
	_, bridgeErr := kernel.Has(Bridge)
	for range 30 {
		if hadAny, err := in.forgetNeighbours(netlink.NUD_INCOMPLETE); !hadAny || err != nil {
			return errors.Join(bridgeErr, err)
		}
		kernel.Sleep(10 * time.Millisecond)
	}
	return bridgeErr
}

func (in inside) forgetLearnt() error {
	_, err := in.forgetNeighbours(^(netlink.NUD_PERMANENT | netlink.NUD_NOARP))
	return err
}

// forgetNeighbours deletes those of eth0 that are in one of these states.
func (in inside) forgetNeighbours(states int) (hadAny bool, err error) {
	all, err := kernel.Whole(func() ([]netlink.Neigh, error) { return in.NeighList(in.eth0.Attrs().Index, netlink.FAMILY_ALL) })
	all = slices.DeleteFunc(all, func(one netlink.Neigh) bool { return one.State&states == 0 })
	err = errors.Join(err, errs.Each(all, func(one netlink.Neigh) error {
		return errs.Ignore(in.NeighDel(&netlink.Neigh{LinkIndex: one.LinkIndex, Family: one.Family, IP: one.IP}), unix.ENOENT)
	}))
	return len(all) > 0, errs.Wrap(err, "deleting its neighbours")
}

// rename renames the node's end. Linux before 6.2 renames only an interface that is down. That takes a millisecond.
func (pod Pod) rename(link netlink.Link, name string) error {
	err := netlink.LinkSetName(link, name)
	if errors.Is(err, unix.EBUSY) {
		err = kernel.Urgently(func() error {
			return errors.Join(netlink.LinkSetDown(link), netlink.LinkSetName(link, name), netlink.LinkSetUp(link))
		})
		errs.Warn(pod.tryInside(func(in inside) error { return in.askAgain(name) }))
	}
	return errs.Wrap(err, "renaming %s to %s", link.Attrs().Name, name)
}

func setMAC(link netlink.Link, mac net.HardwareAddr) error {
	return errs.Wrap(netlink.LinkSetHardwareAddr(link, mac), "setting the MAC address of %s", link.Attrs().Name)
}

// former reads the alias that an adoption leaves for the rollback. A pod that Cilium's plugin started has none.
func former(link netlink.Link) (name string, mac net.HardwareAddr) {
	name, text, _ := strings.Cut(link.Attrs().Alias, " ")
	if mac, err := net.ParseMAC(text); err == nil {
		return name, mac
	}
	return name, nil
}

// IsEnd tells whether an interface is the node's end of a pod that Cilium knows.
func IsEnd(link netlink.Link) bool {
	name := link.Attrs().Name
	return len(name) == 15 && strings.HasPrefix(name, "lxc")
}

// Ends lists the node's ends of all pods that Cilium knows.
func Ends() (ends []netlink.Link, err error) {
	links, err := kernel.Links()
	for _, link := range links {
		if IsEnd(link) {
			ends = append(ends, link)
		}
	}
	return ends, err
}

// KeepLinksUp sets the pods' interfaces up again. While flannel carries the pods, nothing that the agent does may cut one off.
func KeepLinksUp() error {
	ends, err := Ends()
	for _, link := range ends {
		if link.Attrs().Flags&net.FlagUp == 0 {
			err = errors.Join(err, errs.Ignore(kernel.SetUp(link), unix.ENODEV))
		}
	}
	return err
}

// RenumberAhead gives new indexes to the pods that need one, before the first adoption: beside those, such a pod can be cut off
// for half a second. If it fails for a pod, that pod's adoption tries again and reports.
func RenumberAhead() error {
	running, err := List()
	for _, pod := range running {
		isAdopted, lookErr := kernel.Has(pod.Lxc())
		if err = errors.Join(err, lookErr); !isAdopted && lookErr == nil {
			_ = pod.enter(func(in inside) error { _, err := in.adoptableEnd(); return err }) //nolint:errcheck // see above
		}
	}
	return err
}
