package handover

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// What a switch needs of Cilium and Cilium does not promise: docs/design.md#what-is-tried.

// The filter through which the node's own packets reach Cilium, or nil.
func hostFilter() *netlink.BpfFilter {
	link, err := netlink.LinkByName(router)
	if err != nil {
		return nil
	}
	if filters, _ := kernel.Filters(link, netlink.HANDLE_MIN_EGRESS); len(filters) > 0 {
		return filters[0]
	}
	return nil
}

// Look changes nothing.
func (node *Node) Look(nothing) (answer orders.LookAnswer, err error) {
	if filter := hostFilter(); filter != nil {
		answer.FilterPriority = int(filter.Priority)
	}
	answer.Tunnels = node.tryTunnels()
	return answer, nil
}

// TryRelease sends no packet. It fails only if nothing could be tried.
func (node *Node) TryRelease(order orders.TryRelease) (nothing, error) {
	return node.withKeeper(func() error {
		table, err := cilium.TryTables(connections.Families(node.settings), order.APIService)
		if err != nil {
			return err
		}
		// By the pod's address. The node's has none.
		programs, filters := map[netip.Addr]int{}, "unread"
		for _, pod := range pods.List() {
			if id, isBypassed := pod.Program(); id != 0 && !isBypassed {
				filters = "behind"
			} else if id != 0 {
				programs[pod.Addresses[0]] = id
			}
		}
		if len(programs) > 0 && filters == "unread" {
			filters = "first"
		}
		if filter := hostFilter(); filter != nil {
			programs[netip.Addr{}] = filter.Id
		}
		lines := append([]string{"table " + table, "filters " + filters}, dryRun(order.Packets, programs)...)
		return store.Put(store.Tried, strings.Join(lines, "\n"), 0o600)
	})
}

// dryRun gives the packets to Cilium's programs, one after the other. The kernel only tells their verdicts.
// It has none unless all could be tried: each packet prepares the next.
func dryRun(packets []orders.Packet, programs map[netip.Addr]int) (verdicts []string) {
	err := kernel.OnOwnThread(func() error {
		stayOnOneCPU()
		for _, packet := range packets {
			program, err := ebpf.NewProgramFromID(ebpf.ProgramID(programs[packet.By]))
			if err != nil {
				return err
			}
			run := &ebpf.RunOptions{Data: packet.Frame}
			if !packet.By.IsValid() {
				// A struct __sk_buff up to its mark.
				run.Context = binary.NativeEndian.AppendUint32(make([]byte, 8), hostMark)
			}
			verdict, err := program.Run(run)
			if err := errors.Join(err, program.Close()); err != nil {
				return err
			}
			if verdict == uint32(netlink.TC_ACT_SHOT) {
				verdicts = append(verdicts, packet.Name+" dropped")
			} else {
				verdicts = append(verdicts, packet.Name+" passed")
			}
		}
		return nil
	})
	if err != nil {
		warn(err)
		return nil
	}
	return verdicts
}

// A fault that one packet leaves for the next is in the memory of one CPU.
func stayOnOneCPU() {
	var allowed, one unix.CPUSet
	_ = unix.SchedGetaffinity(0, &allowed)
	for cpu := 0; allowed.Count() > 0 && one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	_ = unix.SchedSetaffinity(0, &one)
}
