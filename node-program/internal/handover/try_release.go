package handover

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/connections"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// What a switch needs of Cilium and Cilium does not promise: docs/design.md#what-is-tried.

// hostFilter returns the filter through which the node's own packets reach Cilium, or nil.
func hostFilter() (*netlink.BpfFilter, error) {
	link, err := kernel.FindLink(router)
	if link == nil {
		return nil, err
	}
	filters, err := kernel.Filters(link, netlink.HANDLE_MIN_EGRESS)
	if len(filters) == 0 {
		return nil, err
	}
	return filters[0], err
}

// Look reads the priority of Cilium's filter, and tries the tunnels. It changes nothing.
func (node *Node) Look(nothing) (answer requests.LookAnswer, err error) {
	filter, filterErr := hostFilter()
	if filter != nil {
		answer.FilterPriority = int(filter.Priority)
	}
	answer.Tunnels, err = node.tryTunnels()
	return answer, errors.Join(filterErr, err)
}

// ciliumsPrograms returns the numbers of Cilium's programs by their pod's address. The node's own has none.
// filters says whether ours get the pods' packets "first", or are "behind". Without pods it is "unread".
func ciliumsPrograms() (programs map[netip.Addr]int, filters string, err error) {
	programs, filters = map[netip.Addr]int{}, "unread"
	running, listErr := pods.List()
	podsErr := errs.Each(running, func(pod pods.Pod) error {
		id, isBypassed, err := pod.Program()
		if id != 0 && !isBypassed {
			filters = "behind"
		} else if id != 0 {
			programs[pod.Addresses[0]] = id
		}
		return err
	})
	if len(programs) > 0 && filters == "unread" {
		filters = "first"
	}
	filter, err := hostFilter()
	if filter != nil {
		programs[netip.Addr{}] = filter.Id
	}
	return programs, filters, errors.Join(listErr, podsErr, err)
}

// TryRelease tries Cilium's tables and programs, and notes the results. It sends no packet, and fails only if nothing could be tried.
func (node *Node) TryRelease(request requests.TryRelease) (nothing, error) {
	return node.withKeeper(func() error {
		table, err := cilium.TryTables(connections.Families(node.settings), request.APIService)
		if err != nil {
			return err
		}
		programs, filters, err := ciliumsPrograms()
		if err != nil {
			return err
		}
		// A kernel may refuse a dry run, and a pod may end. Then the note has no verdicts.
		verdicts, err := dryRun(request.Packets, programs)
		if err := errs.Tolerate(err); err != nil {
			return err
		}
		lines := append([]string{"table " + table, "filters " + filters}, verdicts...)
		return store.Put(node.state.Tried, strings.Join(lines, "\n"), 0o600)
	})
}

// dryRun gives the packets to Cilium's programs, one after the other. The kernel only tells their verdicts.
// It has none unless all could be tried: each packet prepares the next.
func dryRun(packets []requests.Packet, programs map[netip.Addr]int) (verdicts []string, err error) {
	err = kernel.OnOwnThread(func() error {
		if err := errs.Tolerate(stayOnOneCPU()); err != nil {
			return err
		}
		for _, packet := range packets {
			program, err := ebpf.NewProgramFromID(ebpf.ProgramID(programs[packet.By]))
			if err != nil {
				return fmt.Errorf("opening Cilium's program for %s: %w", packet.Name, err)
			}
			run := &ebpf.RunOptions{Data: packet.Frame}
			if !packet.By.IsValid() {
				// A struct __sk_buff up to its mark.
				run.Context = binary.NativeEndian.AppendUint32(make([]byte, 8), hostMark)
			}
			verdict, err := program.Run(run)
			if err := errors.Join(err, program.Close()); err != nil {
				return fmt.Errorf("running Cilium's program for %s: %w", packet.Name, err)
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
		return nil, err
	}
	return verdicts, nil
}

// stayOnOneCPU binds this thread to one. A fault that one packet leaves for the next is in the memory of one CPU.
func stayOnOneCPU() error {
	var allowed, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return fmt.Errorf("reading a thread's CPUs: %w", err)
	}
	for cpu := 0; allowed.Count() > 0 && one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	return errs.Wrap(unix.SchedSetaffinity(0, &one), "binding a thread to one CPU")
}
