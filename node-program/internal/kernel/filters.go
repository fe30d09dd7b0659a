package kernel

import (
	"encoding/binary"
	"fmt"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// Filter is a tc filter with a program in classic BPF, which needs nothing loaded.
type Filter struct {
	Parent, Handle     uint32
	Priority, Protocol uint16
	Program            []unix.SockFilter
}

func (filter Filter) request(kind, flags int, link netlink.Link) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags|unix.NLM_F_ACK)
	request.AddData(&nl.TcMsg{
		Ifindex: int32(link.Attrs().Index), Parent: filter.Parent, Handle: filter.Handle,
		Info: netlink.MakeHandle(filter.Priority, nl.Swap16(filter.Protocol)),
	})
	request.AddData(nl.NewRtAttr(nl.TCA_KIND, nl.ZeroTerminated("bpf")))
	return request
}

// Put adds the filter, or replaces it. It needs AddQueue first.
func (filter Filter) Put(link netlink.Link) error {
	program, err := binary.Append(nil, binary.NativeEndian, filter.Program)
	if err != nil {
		return fmt.Errorf("encoding a tc filter: %w", err)
	}
	options := nl.NewRtAttr(nl.TCA_OPTIONS, nil)
	options.AddRtAttr(nl.TCA_BPF_OPS_LEN, nl.Uint16Attr(uint16(len(filter.Program))))
	options.AddRtAttr(nl.TCA_BPF_OPS, program)
	options.AddRtAttr(nl.TCA_BPF_FLAGS, nl.Uint32Attr(nl.TCA_BPF_FLAG_ACT_DIRECT))
	request := filter.request(unix.RTM_NEWTFILTER, unix.NLM_F_CREATE, link)
	request.AddData(options)
	_, err = request.Execute(unix.NETLINK_ROUTE, 0)
	return errs.Wrap(err, "adding a tc filter to %s", link.Attrs().Name)
}

// Remove removes the filter. A missing filter, queue or interface is no failure.
func (filter Filter) Remove(link netlink.Link) error {
	_, err := filter.request(unix.RTM_DELTFILTER, 0, link).Execute(unix.NETLINK_ROUTE, 0)
	return errs.Wrap(errs.Ignore(err, unix.ENOENT, unix.EINVAL, unix.ENODEV), "removing a tc filter from %s", link.Attrs().Name)
}

// Is tells whether a filter of a list is this one.
func (filter Filter) Is(listed *netlink.BpfFilter) bool {
	return listed.Handle == filter.Handle && listed.Priority == filter.Priority
}

// Filters lists those with a BPF program, in the order in which they get a packet. An interface that has gone has none.
func Filters(link netlink.Link, parent uint32) (filters []*netlink.BpfFilter, err error) {
	all, err := Whole(func() ([]netlink.Filter, error) { return netlink.FilterList(link, parent) })
	for _, one := range all {
		if filter, isBPF := one.(*netlink.BpfFilter); isBPF {
			filters = append(filters, filter)
		}
	}
	return filters, errs.Wrap(IgnoreUnsupported(errs.Ignore(err, unix.ENODEV)), "listing the tc filters of %s", link.Attrs().Name)
}

// Queue describes an interface's place for filters. It has a "clsact", an "ingress", or none.
func Queue(link netlink.Link, kind string) netlink.Qdisc {
	return &netlink.GenericQdisc{QdiscType: kind, QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: link.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT,
	}}
}

// QueueKind returns the kind of an interface's place for filters, or "" if it has none.
func QueueKind(link netlink.Link) (string, error) {
	queues, err := Whole(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(link) })
	if err != nil {
		return "", fmt.Errorf("listing the queues of %s: %w", link.Attrs().Name, err)
	}
	for _, queue := range queues {
		if queue.Attrs().Parent == netlink.HANDLE_CLSACT {
			return queue.Type(), nil
		}
	}
	return "", nil
}

// AddQueue gives an interface a "clsact". It fails on one that has an "ingress".
func AddQueue(link netlink.Link) error {
	return errs.Wrap(netlink.QdiscReplace(Queue(link, "clsact")), "adding a clsact to %s", link.Attrs().Name)
}

// RemoveQueue removes an interface's place for filters, and them with it.
func RemoveQueue(link netlink.Link) error {
	kind, err := QueueKind(link)
	if kind == "" {
		return err
	}
	return errs.Wrap(errs.Ignore(netlink.QdiscDel(Queue(link, kind)), unix.ENODEV), "removing the %s of %s", kind, link.Attrs().Name)
}
