package kernel

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

const comment = "cni-migrate"

// Rule is one of ours in iptables. The host's own program writes it: only that knows the backend, and can list it afterwards.
type Rule struct {
	IsIPv6       bool
	Table, Chain string
	// Match and Target are words for iptables.
	Match, Target string
}

func (rule Rule) run(verb string) error {
	program := "iptables"
	if rule.IsIPv6 {
		program = "ip6tables"
	}
	words := fmt.Sprintln("-w 2 -t", rule.Table, verb, rule.Chain, rule.Match, "-m comment --comment", comment, "-j", rule.Target)
	return Run(program, strings.Fields(words)...)
}

// Run starts a program of the host. Its error has what that said.
func Run(program string, arguments ...string) error {
	if said, err := exec.Command(program, arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(said))
	}
	return nil
}

// Exists asks the host's program.
func (rule Rule) Exists() bool { return rule.run("-C") == nil }

// Insert puts it first in its chain.
func (rule Rule) Insert() error { return rule.run("-I") }

// Ensure puts it last in its chain, unless it is there.
func (rule Rule) Ensure() error {
	if rule.Exists() {
		return nil
	}
	return rule.run("-A")
}

// Remove removes each copy.
func (rule Rule) Remove() {
	for rule.run("-D") == nil {
	}
}

// InNftables looks for our comment in the rule's chain, and starts no program.
func (rule Rule) InNftables() bool {
	family := uint8(unix.NFPROTO_IPV4)
	if rule.IsIPv6 {
		family = unix.NFPROTO_IPV6
	}
	request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETRULE, unix.NLM_F_DUMP)
	request.AddData(&nl.Nfgenmsg{NfgenFamily: family})
	request.AddData(nl.NewRtAttr(unix.NFTA_RULE_TABLE, nl.ZeroTerminated(rule.Table)))
	request.AddData(nl.NewRtAttr(unix.NFTA_RULE_CHAIN, nl.ZeroTerminated(rule.Chain)))
	rules, _ := request.Execute(unix.NETLINK_NETFILTER, 0)
	return slices.ContainsFunc(rules, hasComment)
}

func hasComment(rules []byte) bool { return bytes.Contains(rules, nl.ZeroTerminated(comment)) }

// InLegacy does the same for iptables-legacy. The structs are ipt_getinfo and ipt_get_entries of linux/netfilter_ipv4/ip_tables.h.
func (rule Rule) InLegacy() bool {
	const getInfo, getEntries, hooksAt, endsAt, sizeAt, entriesAt = 64, 65, 36, 56, 80, 40
	domain, level, names := unix.AF_INET, unix.SOL_IP, "/proc/net/ip_tables_names"
	if rule.IsIPv6 {
		domain, level, names = unix.AF_INET6, unix.SOL_IPV6, "/proc/net/ip6_tables_names"
	}
	// Asking for a table would make it.
	if tables, _ := os.ReadFile(names); !slices.Contains(strings.Fields(string(tables)), rule.Table) {
		return false
	}
	socket, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(socket) }()
	get := func(option int, buffer []byte) bool {
		copy(buffer, rule.Table)
		length := uint32(len(buffer))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(socket), uintptr(level), uintptr(option),
			uintptr(unsafe.Pointer(&buffer[0])), uintptr(unsafe.Pointer(&length)), 0)
		return errno == 0
	}
	info := make([]byte, sizeAt+4)
	if !get(getInfo, info) {
		return false
	}
	at := func(offset int) int { return int(binary.NativeEndian.Uint32(info[offset:])) }
	table := make([]byte, entriesAt+at(sizeAt))
	copy(table[32:], info[sizeAt:])
	hook := 4 * slices.Index([]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}, rule.Chain)
	return get(getEntries, table) && hasComment(table[entriesAt+at(hooksAt+hook):entriesAt+at(endsAt+hook)])
}
