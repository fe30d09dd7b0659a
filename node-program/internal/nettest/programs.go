package nettest

import (
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Attach gives an interface a tc filter with a program of this name, which accepts all packets. direction is "ingress" or "egress".
func Attach(t *testing.T, name, direction, program string, priority uint16) {
	t.Helper()
	loaded, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: program, Type: ebpf.SchedCLS, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}})
	Must(t, err)
	link, err := netlink.LinkByName(name) //nolint:forbidigo // the tests of the package kernel use this one
	Must(t, err)
	queue := netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}
	Must(t, netlink.QdiscReplace(&netlink.GenericQdisc{QdiscType: "clsact", QdiscAttrs: queue}))
	parent := map[string]uint32{"ingress": netlink.HANDLE_MIN_INGRESS, "egress": netlink.HANDLE_MIN_EGRESS}[direction]
	place := netlink.FilterAttrs{LinkIndex: link.Attrs().Index, Parent: parent, Handle: 1, Priority: priority, Protocol: unix.ETH_P_ALL}
	Must(t, netlink.FilterReplace(&netlink.BpfFilter{FilterAttrs: place, Fd: loaded.FD(), Name: program, DirectAction: true}))
	Must(t, loaded.Close())
}
