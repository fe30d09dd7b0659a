package cilium

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"reflect"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// Kind is the direction of an entry, as Cilium numbers them.
type Kind byte

// A pod's connection through a Service has two entries: ToService, and Out to the backend.
const (
	Out       Kind = 0
	In        Kind = 1
	ToService Kind = 4
)

// Entry is a TCP connection in Cilium's table.
type Entry struct {
	Kind           Kind
	Client, Server netip.AddrPort
	// Service and Backend are Cilium's numbers, or 0.
	Service uint16
	Backend uint32
	// IsAnswered and IsClosing are only read.
	IsAnswered, IsClosing bool
}

// Services has Cilium's numbers for the fronts of TCP Services, and for their backends.
type Services struct {
	Fronts   map[netip.AddrPort]uint16
	Backends map[netip.AddrPort]uint32
}

// Tables are those of one family. They need no agent.
type Tables struct{ IsIPv6 bool }

func (tables Tables) addressBytes() int {
	if tables.IsIPv6 {
		return 16
	}
	return 4
}

// with opens the newest version of a table. The pattern's %d is the family.
func (tables Tables) with(pattern string, work func(*ebpf.Map) error) error {
	family := 4
	if tables.IsIPv6 {
		family = 6
	}
	pattern = "/sys/fs/bpf/tc/globals/" + fmt.Sprintf(pattern, family)
	first, firstErr := store.Glob(pattern)
	later, laterErr := store.Glob(pattern + "_v[0-9]")
	if err := errors.Join(firstErr, laterErr); err != nil {
		return err
	}
	paths := append(first, later...)
	if len(paths) == 0 {
		return fmt.Errorf("%s is missing", pattern)
	}
	table, err := ebpf.LoadPinnedMap(paths[len(paths)-1], nil)
	if err != nil {
		return fmt.Errorf("opening %s: %w", paths[len(paths)-1], err)
	}
	defer table.Close()
	return work(table)
}

// each visits a table's entries. It reads in batches: key by key, it would start again whenever the last key has gone.
func each(table *ebpf.Map, leastKeyBytes, leastValueBytes int, visit func(key, value []byte)) error {
	if int(table.KeySize()) < leastKeyBytes || int(table.ValueSize()) < leastValueBytes {
		return fmt.Errorf("%s has smaller entries than expected", table)
	}
	batchOf := func(size uint32) reflect.Value {
		return reflect.MakeSlice(reflect.SliceOf(reflect.ArrayOf(int(size), reflect.TypeFor[byte]())), 4096, 4096)
	}
	keys, values := batchOf(table.KeySize()), batchOf(table.ValueSize())
	for cursor := new(ebpf.MapBatchCursor); ; {
		count, err := table.BatchLookup(cursor, keys.Interface(), values.Interface(), nil)
		for at := range count {
			visit(keys.Index(at).Bytes(), values.Index(at).Bytes())
		}
		if errors.Is(err, ebpf.ErrKeyNotExist) {
			return nil
		} else if err != nil {
			return fmt.Errorf("reading %s: %w", table, err)
		}
	}
}

func endAt(address, port []byte) netip.AddrPort {
	host, _ := netip.AddrFromSlice(address)
	return netip.AddrPortFrom(host, binary.BigEndian.Uint16(port))
}

// ReadServices adds this family's Services to what the other family has found.
func (tables Tables) ReadServices(into Services) error {
	size := tables.addressBytes()
	// The key: address, port, slot, protocol, and a scope, which is 0 for the front that every client has.
	err := tables.with("cilium_lb%d_services", func(table *ebpf.Map) error {
		own, err := serviceLayout.of(table)
		if err != nil {
			return err
		}
		return each(table, size+6, own.sizeBytes, func(key, value []byte) {
			if key[size+4] == unix.IPPROTO_TCP && key[size+5] == 0 {
				into.Fronts[endAt(key[:size], key[size:])] = bits.ReverseBytes16(uint16(own.get(value, "rev_nat_index")))
			}
		})
	})
	// The value: address, port, protocol.
	return errors.Join(err, tables.with("cilium_lb%d_backends", func(table *ebpf.Map) error {
		return each(table, 4, size+3, func(key, value []byte) {
			if value[size+2] == unix.IPPROTO_TCP {
				into.Backends[endAt(value[:size], value[size:])] = binary.NativeEndian.Uint32(key)
			}
		})
	}))
}

// key returns the entry's key. It has the ports in the other order than the addresses. That of a Service has the server first.
func (entry Entry) key() []byte {
	first, second := entry.Client, entry.Server
	if entry.Kind == ToService {
		first, second = second, first
	}
	key := append(first.Addr().AsSlice(), second.Addr().AsSlice()...)
	key = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(key, second.Port()), first.Port())
	return append(key, unix.IPPROTO_TCP, byte(entry.Kind))
}

// LifetimeS is as long as Cilium's own entries last.
const LifetimeS = 8000

func (entry Entry) value(own layout, nowS int) []byte {
	const synPshAck = 0x1a
	value := make([]byte, own.sizeBytes)
	own.set(value, "backend_id", uint64(entry.Backend))
	own.set(value, "lifetime", uint64(nowS+LifetimeS))
	own.set(value, "seen_non_syn", 1)
	own.set(value, "rev_nat_index", uint64(bits.ReverseBytes16(entry.Service)))
	own.set(value, "tx_flags_seen", synPshAck)
	own.set(value, "rx_flags_seen", synPshAck)
	return value
}

func entryOf(own layout, key, value []byte) (entry Entry, isTCP bool) {
	size := (len(key) - 6) / 2
	rest := key[2*size:]
	entry = Entry{
		Kind: Kind(rest[5]), Client: endAt(key[:size], rest[2:]), Server: endAt(key[size:2*size], rest),
		Service:    bits.ReverseBytes16(uint16(own.get(value, "rev_nat_index"))),
		IsAnswered: own.get(value, "tx_flags_seen") != 0 && own.get(value, "rx_flags_seen") != 0,
		IsClosing:  own.get(value, "tx_closing") != 0 || own.get(value, "rx_closing") != 0,
	}
	if entry.Kind == ToService {
		entry.Client, entry.Server, entry.Backend = entry.Server, entry.Client, uint32(own.get(value, "backend_id"))
	}
	return entry, rest[4] == unix.IPPROTO_TCP && (entry.Kind == Out || entry.Kind == In || entry.Kind == ToService)
}

func (tables Tables) withConnections(work func(*ebpf.Map, layout) error) error {
	return tables.with("cilium_ct%d_global", func(table *ebpf.Map) error {
		if int(table.KeySize()) != 2*tables.addressBytes()+6 {
			return fmt.Errorf("%s has keys of %d bytes", table, table.KeySize())
		}
		own, err := entryLayout.of(table)
		if err != nil {
			return err
		}
		return work(table, own)
	})
}

// Connections reads the table of TCP connections.
func (tables Tables) Connections() (entries []Entry, err error) {
	err = tables.withConnections(func(table *ebpf.Map, own layout) error {
		return each(table, 0, own.sizeBytes, func(key, value []byte) {
			if entry, isTCP := entryOf(own, key, value); isTCP {
				entries = append(entries, entry)
			}
		})
	})
	return entries, err
}

// NowS reads the clock of Cilium's programs.
func NowS() int {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) //nolint:errcheck // it fails only for wrong arguments
	return int(now.Sec)
}

// Write writes the entries of this family.
func (tables Tables) Write(entries []Entry) error {
	nowS := NowS()
	return tables.eachOwn(entries, func(table *ebpf.Map, own layout, entry Entry) error {
		return errs.Wrap(table.Put(entry.key(), entry.value(own, nowS)), "writing to %s", table)
	})
}

// Delete undoes Write, also one that has failed.
func (tables Tables) Delete(entries []Entry) error {
	return tables.eachOwn(entries, func(table *ebpf.Map, _ layout, entry Entry) error {
		return errs.Wrap(errs.Ignore(table.Delete(entry.key()), ebpf.ErrKeyNotExist), "deleting from %s", table)
	})
}

func (tables Tables) eachOwn(entries []Entry, change func(*ebpf.Map, layout, Entry) error) error {
	return tables.withConnections(func(table *ebpf.Map, own layout) error {
		for _, entry := range entries {
			if entry.Client.Addr().Is6() != tables.IsIPv6 {
				continue
			}
			if err := change(table, own, entry); err != nil {
				return err
			}
		}
		return nil
	})
}
