package cilium

import (
	"cmp"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"

	"cni-migrate/node-program/internal/errs"
)

// field is a member of a C struct, on a little-endian machine.
type field struct{ atBit, bits int }

// layout has the members that we use of a table's values.
type layout struct {
	name      string
	sizeBytes int
	fields    map[string]field
}

// bpf/lib/conntrack.h and bpf/lib/lb.h of 1.19, whose tables have no type information.
var (
	entryLayout = layout{"ct_entry", 56, map[string]field{
		"backend_id": {64, 64}, "lifetime": {256, 32}, "rx_closing": {288, 1}, "tx_closing": {289, 1}, "seen_non_syn": {292, 1},
		"rev_nat_index": {304, 16}, "tx_flags_seen": {336, 8}, "rx_flags_seen": {344, 8},
	}}
	serviceLayout = layout{"lb4_service", 12, map[string]field{"rev_nat_index": {48, 16}}}
)

func (l layout) get(value []byte, name string) (number uint64) {
	member := l.fields[name]
	for bit := range member.bits {
		at := member.atBit + bit
		number |= uint64(value[at/8]>>(at%8)&1) << bit
	}
	return number
}

func (l layout) set(value []byte, name string, number uint64) {
	member := l.fields[name]
	for bit := range member.bits {
		at := member.atBit + bit
		value[at/8] |= byte(number>>bit&1) << (at % 8)
	}
}

// of returns the layout of a table's values. It prefers what the table itself says of them. Without that, it only checks their size.
func (l layout) of(table *ebpf.Map) (layout, error) {
	own, err := ownType(table, l.name)
	if own != nil {
		return l.as(own)
	}
	if err := errs.Tolerate(err); err != nil {
		return l, err
	}
	if int(table.ValueSize()) < l.leastBytes() {
		return l, fmt.Errorf("%s has values of only %d bytes", table, table.ValueSize())
	}
	l.sizeBytes = int(table.ValueSize())
	return l, nil
}

func (l layout) leastBytes() (least int) {
	for _, member := range l.fields {
		least = max(least, (member.atBit+member.bits+7)/8)
	}
	return least
}

// ownType returns the struct of a table's values, or nil if the table has no type information for it.
func ownType(table *ebpf.Map, name string) (*btf.Struct, error) {
	handle, err := table.Handle()
	if err != nil {
		return nil, errs.Wrap(errs.Ignore(err, ebpf.ErrNotSupported), "opening the types of %s", table)
	}
	defer handle.Close()
	var own *btf.Struct
	types, err := handle.Spec(nil)
	if err == nil {
		err = types.TypeByName(name, &own)
	}
	if err != nil || own.Size != table.ValueSize() {
		return nil, errs.Wrap(errs.Ignore(err, btf.ErrNotFound), "reading the types of %s", table)
	}
	return own, nil
}

func (l layout) as(own *btf.Struct) (layout, error) {
	found := layout{l.name, int(own.Size), map[string]field{}}
	collect(found.fields, own.Members, 0)
	for name := range l.fields {
		if member := found.fields[name]; member.bits == 0 || member.bits > 64 {
			return found, fmt.Errorf("struct %s has no number %s", l.name, name)
		}
	}
	return found, nil
}

func collect(fields map[string]field, members []btf.Member, fromBit int) {
	for _, member := range members {
		atBit := fromBit + int(member.Offset)
		switch inner := btf.UnderlyingType(member.Type).(type) {
		case *btf.Struct:
			collect(fields, inner.Members, atBit)
		case *btf.Union:
			collect(fields, inner.Members, atBit)
		case *btf.Int:
			fields[member.Name] = field{atBit, cmp.Or(int(member.BitfieldSize), 8*int(inner.Size))}
		}
	}
}
