package pods

import (
	"errors"
	"fmt"
	"strings"

	"github.com/cilium/ebpf"
	bpflink "github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

/*
 * With the trial's values, an agent attaches its program behind Bypass. With any others it attaches with tcx, which comes before all tc
 * filters and makes it delete them, or before Linux 6.6 with the priority of Bypass. Source: Cilium 1.20 pkg/datapath/loader/tc.go.
 */

const ciliums = "cil_"

// IsCiliums tells whether a tc filter has a program of Cilium.
func IsCiliums(filter *netlink.BpfFilter) bool { return strings.HasPrefix(filter.Name, ciliums) }

// PutBehind gives Cilium's program the place that it has in the trial, and tells whether it had another. No packet misses the program.
// parent is the direction.
func PutBehind(link netlink.Link, parent uint32) (hasMoved bool, err error) {
	attached, err := bpflink.QueryPrograms(bpflink.QueryOptions{Target: link.Attrs().Index, Attach: tcxOf(parent)})
	// A kernel without tcx does not know the question.
	if err := errs.Ignore(err, unix.EINVAL, unix.ENODEV, ebpf.ErrNotSupported); err != nil {
		return false, fmt.Errorf("listing the tcx programs of %s: %w", link.Attrs().Name, err)
	}
	move := func(id ebpf.ProgramID, detach func() error) error {
		isCiliums, err := attachBehind(link, parent, id)
		if !isCiliums || err != nil {
			return err
		}
		hasMoved = true
		return detach()
	}
	filters, err := kernel.Filters(link, parent)
	err = errors.Join(err, errs.Each(filters, func(filter *netlink.BpfFilter) error {
		if filter.Priority > Bypass.Priority || !IsCiliums(filter) {
			return nil
		}
		former := kernel.Filter{Parent: filter.Parent, Handle: filter.Handle, Priority: filter.Priority, Protocol: filter.Protocol}
		return move(ebpf.ProgramID(filter.Id), func() error { return former.Remove(link) })
	}))
	if attached != nil {
		err = errors.Join(err, errs.Each(attached.Programs, func(program bpflink.AttachedProgram) error {
			return move(program.ID, func() error { return detach(program) })
		}))
	}
	return hasMoved, kernel.UnlessGone(link.Attrs().Name, errs.Wrap(err, "moving Cilium's program on %s", link.Attrs().Name))
}

// attachBehind attaches a program as the agent does in the trial, if it is Cilium's.
func attachBehind(link netlink.Link, parent uint32, id ebpf.ProgramID) (isCiliums bool, err error) {
	program, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return false, fmt.Errorf("opening the program %d: %w", id, err)
	}
	defer program.Close()
	info, err := program.Info()
	if err != nil || !strings.HasPrefix(info.Name, ciliums) {
		return false, errs.Wrap(err, "reading the name of the program %d", id)
	}
	place := netlink.FilterAttrs{
		LinkIndex: link.Attrs().Index, Parent: parent, Handle: 1, Priority: Bypass.Priority + 1, Protocol: unix.ETH_P_ALL,
	}
	filter := &netlink.BpfFilter{FilterAttrs: place, Fd: program.FD(), Name: info.Name + "-" + link.Attrs().Name, DirectAction: true}
	return true, errs.InOrder(
		func() error { return kernel.AddQueue(link) },
		func() error { return errs.Wrap(netlink.FilterReplace(filter), "adding it as a tc filter") },
	)
}

// detach leaves the agent's pin. The agent replaces one that leads nowhere.
func detach(program bpflink.AttachedProgram) error {
	id, hasLink := program.LinkID()
	if !hasLink {
		return errors.New("it is attached without a link")
	}
	attachment, err := bpflink.NewFromID(id)
	if err != nil {
		return fmt.Errorf("opening its tcx link: %w", err)
	}
	return errs.Wrap(errors.Join(attachment.Detach(), attachment.Close()), "detaching its tcx link")
}

// KeepBypassed takes the pods back from an agent that has put its programs in front of Bypass. Only while flannel carries them.
func KeepBypassed() error {
	ends, err := Ends()
	return errors.Join(err, errs.Each(ends, func(link netlink.Link) error {
		frontErr := HoldFront(link, Bypass.Parent)
		if hasMoved, err := PutBehind(link, Bypass.Parent); !hasMoved || err != nil {
			return errors.Join(frontErr, err)
		}
		return errors.Join(frontErr, kernel.UnlessGone(link.Attrs().Name, Bypass.Put(link)))
	}))
}

// PutAllBehind prepares a switch to flannel. Detaching from tcx takes milliseconds for each pod, which the switch itself does not have.
func PutAllBehind() error {
	ends, err := Ends()
	return errors.Join(err, errs.Each(ends, func(link netlink.Link) error {
		_, err := PutBehind(link, Bypass.Parent)
		return err
	}))
}
