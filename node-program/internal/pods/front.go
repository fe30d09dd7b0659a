package pods

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	bpflink "github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

/*
 * An agent attaches its programs again when a device appears, as flannel's do in a rollback. With tcx, Cilium then has the packets for
 * the 0.2 s until the keeper has moved the program. Conntrack misses a SYN-ACK in that time, and kube-router drops the rest of that
 * connection. The agent appends its program, so one of ours at the front does what Bypass does, without that gap.
 */

const frontName = "cni_migrate"

// tcxOf returns the place of tcx for the direction of a tc filter.
func tcxOf(parent uint32) ebpf.AttachType {
	if parent == netlink.HANDLE_MIN_EGRESS {
		return ebpf.AttachTCXEgress
	}
	return ebpf.AttachTCXIngress
}

// frontOf returns our program on the link, or nil. A kernel without tcx has none, and hasTcx is false.
func frontOf(link netlink.Link, parent uint32) (front *ebpf.Program, hasTcx bool, err error) {
	attached, err := bpflink.QueryPrograms(bpflink.QueryOptions{Target: link.Attrs().Index, Attach: tcxOf(parent)})
	if err != nil {
		return nil, false, errs.Ignore(err, unix.EINVAL, unix.ENODEV, ebpf.ErrNotSupported)
	}
	for _, one := range attached.Programs {
		program, err := ebpf.NewProgramFromID(one.ID)
		if errors.Is(err, unix.ENOENT) {
			continue
		} else if err != nil {
			return nil, true, fmt.Errorf("opening the program %d: %w", one.ID, err)
		}
		if info, err := program.Info(); err == nil && info.Name == frontName {
			return program, true, nil
		}
		program.Close()
	}
	return nil, true, nil
}

// HoldFront keeps the packets of one direction from every program that Cilium attaches later.
func HoldFront(link netlink.Link, parent uint32) error {
	front, hasTcx, err := frontOf(link, parent)
	if front != nil {
		return errs.Wrap(front.Close(), "closing the program")
	} else if !hasTcx || err != nil {
		return err
	}
	accept := asm.Instructions{asm.Mov.Imm(asm.R0, int32(netlink.TC_ACT_OK)), asm.Return()}
	front, err = ebpf.NewProgram(&ebpf.ProgramSpec{Name: frontName, Type: ebpf.SchedCLS, Instructions: accept})
	if err != nil {
		return fmt.Errorf("loading the program %s: %w", frontName, err)
	}
	defer front.Close()
	err = bpflink.RawAttachProgram(bpflink.RawAttachProgramOptions{
		Target: link.Attrs().Index, Program: front, Attach: tcxOf(parent), Anchor: bpflink.Head(),
	})
	return kernel.UnlessGone(link.Attrs().Name, errs.Wrap(err, "attaching %s to %s", frontName, link.Attrs().Name))
}

// LeaveFronts removes that program from all interfaces, also from those that have their former names again.
func LeaveFronts() error {
	links, err := kernel.Links()
	return errors.Join(err, errs.Each(links, func(link netlink.Link) error {
		return errors.Join(leaveFront(link, netlink.HANDLE_MIN_INGRESS), leaveFront(link, netlink.HANDLE_MIN_EGRESS))
	}))
}

func leaveFront(link netlink.Link, parent uint32) error {
	front, _, err := frontOf(link, parent)
	if front == nil {
		return err
	}
	defer front.Close()
	err = bpflink.RawDetachProgram(bpflink.RawDetachProgramOptions{Target: link.Attrs().Index, Program: front, Attach: tcxOf(parent)})
	return kernel.UnlessGone(link.Attrs().Name, errs.Wrap(err, "detaching %s from %s", frontName, link.Attrs().Name))
}
