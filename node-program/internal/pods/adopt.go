package pods

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// Bypass keeps a pod's packets on the bridge. Cilium's filter has priority 2 meanwhile. The program is one instruction: accept.
var Bypass = kernel.Filter{
	Parent: netlink.HANDLE_MIN_INGRESS, Handle: 0xc1, Priority: 1, Protocol: unix.ETH_P_ALL,
	Program: []unix.SockFilter{{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_OK)}},
}

// Adopt gives the pod an endpoint. flannel goes on carrying it. waits: see cilium.Endpoint.
func (pod Pod) Adopt(settings orders.Settings, mtus cilium.MTUs, waits bool) error {
	isKnown, err := cilium.HasEndpoint(pod.ID)
	if err != nil {
		return err
	}
	if isKnown && !pod.isHalfReleased() {
		link, err := kernel.Link(pod.Lxc())
		if err != nil {
			return err
		}
		return pod.asCiliums(link, mtus)
	}
	if isKnown {
		if err := pod.Release(settings); err != nil {
			return err
		}
	}
	var link, bridge netlink.Link
	var mac string
	return kernel.InOrder(
		func() error {
			return pod.enter(func(in inside) (err error) {
				mac = in.eth0.Attrs().HardwareAddr.String()
				link, err = in.adoptableEnd()
				return err
			})
		},
		func() (err error) { bridge, err = kernel.Link(Bridge); return err },
		func() error { return pod.takeName(link) },
		// The pod has the bridge's address in its ARP cache. The kernel drops frames for another, once they skip the bridge.
		// After the renaming: a rollback finds the pod by that name.
		func() error { return netlink.LinkSetHardwareAddr(link, bridge.Attrs().HardwareAddr) },
		func() error { return pod.asCiliums(link, mtus) },
		kernel.Sysctl{Key: kernel.RPFilter(pod.Lxc()), Value: "0"}.Set,
		func() error { return addBypass(link) },
		func() error {
			return cilium.Endpoint{
				Sandbox: pod.ID, Netns: "/var/run/cilium/netns/" + filepath.Base(pod.Netns), MAC: mac,
				Link: pod.Lxc(), Index: link.Attrs().Index, HostMAC: bridge.Attrs().HardwareAddr.String(),
				Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID, Waits: waits,
			}.Create(pod.Addresses)
		},
	)
}

func (pod Pod) takeName(link netlink.Link) error {
	kernel.LetWatchersRead()
	was := link.Attrs()
	if was.Name == pod.Lxc() {
		return nil
	}
	if err := netlink.LinkSetAlias(link, fmt.Sprint(was.Name, " ", was.HardwareAddr)); err != nil {
		return err
	}
	return pod.rename(link, pod.Lxc())
}

func addBypass(link netlink.Link) error {
	// The queue for a limit on what the pod sends has the place of Cilium's.
	if kernel.AddQueue(link) != nil {
		if err := errors.Join(kernel.RemoveQueue(link), kernel.AddQueue(link)); err != nil {
			return err
		}
	}
	return Bypass.Put(link)
}

// Of a pod that has an endpoint. The agent does not notice that its interface has another name, address or no program.
func (pod Pod) isHalfReleased() bool {
	if store.Network() != orders.Flannel {
		return false
	}
	link, err := netlink.LinkByName(pod.Lxc())
	if err != nil {
		return true
	}
	// Its former address may be the bridge's, which an adoption gives it too.
	if _, mac := former(link); bytes.Equal(mac, link.Attrs().HardwareAddr) {
		if bridge, err := netlink.LinkByName(Bridge); err != nil || !bytes.Equal(mac, bridge.Attrs().HardwareAddr) {
			return true
		}
	}
	queue, err := kernel.QueueKind(link)
	return err == nil && queue != "clsact"
}

// Program returns the number of Cilium's program for the pod's packets, or 0, and whether our filter gets them first.
func (pod Pod) Program() (id int, isBypassed bool) {
	link, err := netlink.LinkByName(pod.Lxc())
	if err != nil {
		return 0, false
	}
	filters, _ := kernel.Filters(link, netlink.HANDLE_MIN_INGRESS)
	for _, filter := range filters {
		isBypassed = isBypassed || Bypass.Is(filter)
		if strings.Contains(filter.Name, "cil_from_cont") {
			return filter.Id, isBypassed
		}
	}
	return 0, false
}

// AdoptAll fails until every pod has its endpoint and Cilium's program. A pod that ends meanwhile is no failure.
func AdoptAll(settings orders.Settings) error {
	mtus, err := cilium.ReadMTUs()
	if err != nil {
		return err
	}
	return Each(func(pod Pod) error {
		err := pod.Adopt(settings, mtus, false)
		if id, _ := pod.Program(); err == nil && id == 0 {
			err = errors.New("the agent has not loaded its program yet")
		}
		if !store.Exists(resultOf(pod.ID)) || err != nil && pod.enter(func(inside) error { return nil }) != nil {
			cilium.ForgetEndpoint(pod.ID)
			return nil
		}
		return err
	})
}
