package cilium

import (
	"encoding/hex"
	"net/netip"
	"strings"
	"testing"

	"github.com/cilium/ebpf/btf"
)

var served = Entry{
	Kind: ToService, Client: netip.MustParseAddrPort("10.42.0.7:40000"), Server: netip.MustParseAddrPort("10.43.7.1:80"),
	Service: 260, Backend: 300, IsAnswered: true,
}

// By hand, from bpf/lib/conntrack.h.
func TestAnEntryHasCiliumsBytes(t *testing.T) {
	const key = "0a2b0701" + "0a2a0007" + "9c40" + "0050" + "06" + "04"
	value := strings.Repeat("00", 8) + "2c01000000000000" + strings.Repeat("00", 16) + "b0300100" + "1000" + "0104" + "0000" + "1a1a" + strings.Repeat("00", 12)
	if got := hex.EncodeToString(served.key()); got != key {
		t.Errorf("key %s", got)
	}
	if got := hex.EncodeToString(served.value(entryLayout, 70_000)); got != value {
		t.Errorf("value %s", got)
	}
}

func TestEntriesAreReadAsTheyWereWritten(t *testing.T) {
	for _, entry := range append(madeUp(Services{}, served.Server, served.Server, true), served) {
		entry.IsAnswered = true
		key, value := entry.key(), entry.value(entryLayout, 1)
		if got, isTCP := entryOf(entryLayout, key, value); !isTCP || got != entry {
			t.Errorf("%+v, want %+v", got, entry)
		}
		value[36], value[43] = 2, 0
		if got, _ := entryOf(entryLayout, key, value); !got.IsClosing || got.IsAnswered {
			t.Errorf("%+v is closing, and has no answer", got)
		}
	}
}

func TestATablesOwnTypesTakeThePlaceOfOurs(t *testing.T) {
	number := func(name string, atBit btf.Bits, sizeBytes uint32, bits btf.Bits) btf.Member {
		return btf.Member{Name: name, Offset: atBit, BitfieldSize: bits, Type: &btf.Typedef{Type: &btf.Int{Size: sizeBytes}}}
	}
	own := &btf.Struct{Size: 16, Members: []btf.Member{
		number("lifetime", 0, 4, 0), number("rev_nat_index", 32, 2, 0), number("tx_flags_seen", 48, 1, 0), number("rx_flags_seen", 56, 1, 0),
		number("seen_non_syn", 64, 2, 1), number("rx_closing", 65, 2, 1), number("tx_closing", 66, 2, 1),
		{Offset: 96, Type: &btf.Union{Members: []btf.Member{{Type: &btf.Struct{Members: []btf.Member{number("backend_id", 0, 4, 0)}}}}}},
	}}
	moved, err := entryLayout.as(own)
	if got := hex.EncodeToString(served.value(moved, 70_000)); err != nil || got != "b0300100"+"0104"+"1a1a"+"01000000"+"2c010000" {
		t.Errorf("%s, %v", got, err)
	}
	own.Members = own.Members[1:]
	if _, err := entryLayout.as(own); err == nil {
		t.Error("took a struct without a lifetime")
	}
}
