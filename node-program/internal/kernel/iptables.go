package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"unsafe"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

const comment = "cni-migrate"

// Rule is one of ours in iptables. The host's own program writes it: only that knows the backend, and can list it afterwards.
type Rule struct {
	IsIPv6       bool
	Table, Chain string
	// Match and Target are words for iptables.
	Match, Target string
}

func (rule Rule) command(verb string) string {
	return strings.Join([]string{verb, rule.Chain, rule.Match, "-m comment --comment", comment, "-j", rule.Target}, " ")
}

func (rule Rule) run(verb string) error {
	_, err := Run(iptables(rule.IsIPv6), strings.Fields("-w 2 -t "+rule.Table+" "+rule.command(verb))...)
	return errs.Wrap(err, "%s our rule in %s of %s", map[string]string{"-C": "looking for", "-I": "inserting", "-A": "adding", "-D": "removing"}[verb], rule.Chain, rule.Table)
}

// exitBusy is the exit code of iptables when it did not get the lock, or the rules changed under it.
const exitBusy = 4

// isAbsent tells whether iptables has failed because there is no such rule. So it is too on a host that lacks the program,
// the match (exit code 2) or the table (3).
func isAbsent(err error) bool {
	return errors.Is(err, exec.ErrNotFound) || ExitCode(err) > 0 && ExitCode(err) < exitBusy
}

// Exists asks the host's program whether the rule is there.
func (rule Rule) Exists() (bool, error) {
	err := rule.run("-C")
	if isAbsent(err) {
		return false, nil
	}
	return err == nil, err
}

// Insert puts the rule first in its chain.
func (rule Rule) Insert() error { return rule.run("-I") }

// Ensure puts the rule last in its chain, unless it is known to be there. A second copy does no harm.
func (rule Rule) Ensure() error {
	isThere, err := rule.Exists()
	if isThere {
		return nil
	}
	errs.Warn(err)
	return rule.run("-A")
}

// EnsureFirst puts the rule first in its chain, unless it is there. A chain that does not exist needs none.
func (rule Rule) EnsureFirst() error {
	if isThere, err := rule.Exists(); isThere || err != nil {
		return err
	}
	if err := rule.Insert(); !isAbsent(err) {
		return err
	}
	return nil
}

// Remove removes each copy of the rule. It tries three times while iptables is busy.
func (rule Rule) Remove() error {
	for triesLeft := 3; ; {
		switch err := rule.run("-D"); {
		case err == nil:
		case isAbsent(err):
			return nil
		case ExitCode(err) == exitBusy && triesLeft > 1:
			triesLeft--
		default:
			return err
		}
	}
}

// InNftables looks for our comment in the rule's chain, and starts no program.
func (rule Rule) InNftables() (bool, error) {
	rules, err := rule.nftablesChain()
	return hasComment(rules), err
}

// InLegacy does the same in iptables-legacy.
func (rule Rule) InLegacy() (bool, error) {
	rules, err := rule.legacyChain()
	return hasComment(rules), err
}

// Look tells whether a backend shows the rule's chain, and how many rules with our comment that has. A backend that can't be asked shows nothing, and
// nftables no empty chain.
func (rule Rule) Look() (hasChain bool, ours int) {
	modern, _ := rule.nftablesChain() //nolint:errcheck // see above
	legacy, _ := rule.legacyChain()   //nolint:errcheck // see above
	return len(modern)+len(legacy) > 0, bytes.Count(slices.Concat(modern, legacy), nl.ZeroTerminated(comment))
}

func (rule Rule) nftablesChain() ([]byte, error) {
	family := uint8(unix.NFPROTO_IPV4)
	if rule.IsIPv6 {
		family = unix.NFPROTO_IPV6
	}
	rules, err := dumpNftables(unix.NFT_MSG_GETRULE, family, rule.Table, rule.Chain)
	return slices.Concat(rules...), err
}

func hasComment(rules []byte) bool { return bytes.Contains(rules, nl.ZeroTerminated(comment)) }

// legacyChain returns the entries of the rule's chain. The structs are ipt_getinfo and ipt_get_entries of linux/netfilter_ipv4/ip_tables.h.
func (rule Rule) legacyChain() ([]byte, error) {
	const getInfo, getEntries, hooksAt, endsAt, sizeAt, entriesAt = 64, 65, 36, 56, 80, 40
	domain, level, names := unix.AF_INET, unix.SOL_IP, "/proc/net/ip_tables_names"
	if rule.IsIPv6 {
		domain, level, names = unix.AF_INET6, unix.SOL_IPV6, "/proc/net/ip6_tables_names"
	}
	// Asking for a table would make it.
	if tables, err := store.Text(names); !slices.Contains(strings.Fields(tables), rule.Table) {
		return nil, err
	}
	socket, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return nil, fmt.Errorf("opening a socket for iptables-legacy: %w", err)
	}
	defer unix.Close(socket)
	get := func(option int, buffer []byte) error {
		copy(buffer, rule.Table)
		length := uint32(len(buffer))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(socket), uintptr(level), uintptr(option),
			uintptr(unsafe.Pointer(&buffer[0])), uintptr(unsafe.Pointer(&length)), 0)
		if errno != 0 {
			return fmt.Errorf("reading the table %s of iptables-legacy: %w", rule.Table, errno)
		}
		return nil
	}
	info := make([]byte, sizeAt+4)
	if err := get(getInfo, info); err != nil {
		return nil, err
	}
	at := func(offset int) int { return int(binary.NativeEndian.Uint32(info[offset:])) }
	table := make([]byte, entriesAt+at(sizeAt))
	copy(table[32:], info[sizeAt:])
	if err := get(getEntries, table); err != nil {
		return nil, err
	}
	hook := 4 * slices.Index([]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}, rule.Chain)
	if hook >= 0 {
		return table[entriesAt+at(hooksAt+hook) : entriesAt+at(endsAt+hook)], nil
	}
	// Another chain begins with the target ERROR and its name, and the next such target ends it.
	head := append([]byte("ERROR"), make([]byte, 25)...)
	_, rest, _ := bytes.Cut(table, slices.Concat(head, nl.ZeroTerminated(rule.Chain)))
	entries, _, _ := bytes.Cut(rest, head)
	return entries, nil
}
