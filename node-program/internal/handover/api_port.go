package handover

import (
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// apiPort is where Cilium's agent reaches the API on the loopback. Nothing listens while K3s restarts. Each refusal doubles the
// pause of the agent's watches, up to 60 s, and only two quiet minutes reset it (client-go's reflector). The agent learns of no
// new pod in such a pause. A connection that gets no answer costs no pause: TCP repeats its SYN until K3s listens again.
// K3s does not wait for this port itself. A server asks on 6443 whether its API is ready, and an agent opens the port first.
const apiPort = 6444

// refusals returns a filter that drops the kernel's answer to a SYN for the closed port: a reset with the sequence number 0.
func refusals() kernel.Filter {
	// SKF_NET_OFF: offsets are from the IP header. The kernel's resets have no IP options.
	const ip, tcp = 0xfff00000, 0xfff00000 + 20
	const load, ifEqual, ifAnyBit = unix.BPF_LD | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JSET
	const resetFlag = 0x04
	return kernel.Filter{Parent: netlink.HANDLE_MIN_EGRESS, Handle: 0xc3, Priority: 197, Protocol: unix.ETH_P_IP, Program: []unix.SockFilter{
		{Code: load | unix.BPF_B, K: ip + 9},
		{Code: ifEqual, K: unix.IPPROTO_TCP, Jf: 7},
		{Code: load | unix.BPF_H, K: tcp},
		{Code: ifEqual, K: apiPort, Jf: 5},
		{Code: load | unix.BPF_W, K: tcp + 4},
		{Code: ifEqual, K: 0, Jf: 3},
		{Code: load | unix.BPF_B, K: tcp + 13},
		{Code: ifAnyBit, K: resetFlag, Jf: 1},
		{Code: unix.BPF_RET, K: uint32(netlink.TC_ACT_SHOT)},
		// TC_ACT_UNSPEC: the next filter decides.
		{Code: unix.BPF_RET, K: 0xffffffff},
	}}
}

// muteAPIPort makes connections to the API's port wait while it is closed. Without it, new pods only wait longer.
func muteAPIPort() error {
	loopback, err := kernel.Link("lo")
	if err == nil {
		err = errs.InOrder(func() error { return kernel.AddQueue(loopback) }, func() error { return refusals().Put(loopback) })
	}
	if err != nil {
		return fmt.Errorf("making connections to port %d wait while K3s restarts: %w", apiPort, err)
	}
	return nil
}

// unmuteAPIPort undoes muteAPIPort. It also removes the loopback's queue, unless that has filters of others.
func unmuteAPIPort() error {
	loopback, err := kernel.Link("lo")
	if err != nil {
		return err
	}
	ours := refusals()
	filters, err := kernel.Filters(loopback, ours.Parent)
	if err != nil || !slices.ContainsFunc(filters, ours.Is) {
		return err
	}
	if err := ours.Remove(loopback); err != nil {
		return fmt.Errorf("removing our filter from lo: %w", err)
	}
	for _, parent := range []uint32{netlink.HANDLE_MIN_INGRESS, netlink.HANDLE_MIN_EGRESS} {
		others, err := kernel.Whole(func() ([]netlink.Filter, error) { return netlink.FilterList(loopback, parent) })
		if err != nil || len(others) > 0 {
			return errs.Wrap(err, "listing the tc filters of lo")
		}
	}
	return kernel.RemoveQueue(loopback)
}
