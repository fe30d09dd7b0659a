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
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Bypass keeps a pod's packets on the bridge. Cilium's filter has priority 2 meanwhile. The program is one instruction: accept.
var Bypass = kernel.Filter{
	Parent: netlink.HANDLE_MIN_INGRESS, Handle: 0xc1, Priority: 1, Protocol: unix.ETH_P_ALL,
	Program: []unix.SockFilter{{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_OK)}},
}

// Adopt gives the pod an endpoint. flannel goes on carrying it. waits: see cilium.Endpoint.
func (pod Pod) Adopt(state store.State, settings requests.Settings, mtus cilium.MTUs, waits bool) error {
	isKnown, err := cilium.HasEndpoint(pod.ID)
	if err != nil {
		return err
	}
	if isKnown {
		isHalfReleased, err := pod.isHalfReleased(state)
		if err != nil {
			return err
		}
		if !isHalfReleased {
			link, err := kernel.Link(pod.Lxc())
			if err != nil {
				return err
			}
			return pod.asCiliums(state, link, mtus)
		}
		if err := pod.Release(settings); err != nil {
			return err
		}
	}
	var link, bridge netlink.Link
	var mac string
	return errs.InOrder(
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
		func() error { return setMAC(link, bridge.Attrs().HardwareAddr) },
		func() error { return pod.asCiliums(state, link, mtus) },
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
		return fmt.Errorf("noting the name of %s in its alias: %w", was.Name, err)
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

// isHalfReleased tells whether a release of this pod, which has an endpoint, was cut short.
// The agent does not notice that its interface has another name, address or no program.
func (pod Pod) isHalfReleased(state store.State) (bool, error) {
	if network, err := state.Network(); network != requests.Flannel {
		return false, err
	}
	link, err := kernel.FindLink(pod.Lxc())
	if link == nil {
		return true, err
	}
	// Its former address may be the bridge's, which an adoption gives it too.
	if _, mac := former(link); bytes.Equal(mac, link.Attrs().HardwareAddr) {
		if bridge, err := kernel.FindLink(Bridge); bridge == nil || !bytes.Equal(mac, bridge.Attrs().HardwareAddr) {
			return true, err
		}
	}
	queue, err := kernel.QueueKind(link)
	return queue != "clsact", err
}

// Program returns the number of Cilium's program for the pod's packets, or 0, and whether our filter gets them first.
func (pod Pod) Program() (id int, isBypassed bool, err error) {
	link, err := kernel.FindLink(pod.Lxc())
	if link == nil {
		return 0, false, err
	}
	filters, err := kernel.Filters(link, netlink.HANDLE_MIN_INGRESS)
	for _, filter := range filters {
		isBypassed = isBypassed || Bypass.Is(filter)
		if strings.Contains(filter.Name, "cil_from_cont") {
			return filter.Id, isBypassed, err
		}
	}
	return 0, false, err
}

func (pod Pod) checkProgram() error {
	if id, _, err := pod.Program(); id != 0 || err != nil {
		return err
	}
	return errors.New("the agent has not loaded its program yet")
}

// AdoptAll adopts the running pods, and fails until each has its endpoint and Cilium's program. A pod that ends meanwhile is no failure.
func AdoptAll(state store.State, settings requests.Settings) error {
	mtus, err := cilium.ReadMTUs()
	if err != nil {
		return err
	}
	return Each(func(pod Pod) error {
		err := errs.InOrder(func() error { return pod.Adopt(state, settings, mtus, false) }, pod.checkProgram)
		isRunning, lookErr := store.Exists(resultOf(pod.ID))
		if isRunning && err != nil {
			isRunning = !hasEnded(pod.enter(func(inside) error { return nil }))
		}
		if isRunning || lookErr != nil {
			return errors.Join(err, lookErr)
		}
		return errs.Tolerate(cilium.ForgetEndpoint(pod.ID))
	})
}
