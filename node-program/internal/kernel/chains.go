package kernel

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"cni-migrate/node-program/internal/errs"
)

func iptables(isIPv6 bool) string {
	if isIPv6 {
		return "ip6tables"
	}
	return "iptables"
}

// FilterRules returns the rules of the table filter, as `iptables -S` prints them.
func FilterRules(isIPv6 bool) (string, error) { return Run(iptables(isIPv6), "-w", "2", "-S") }

// Chain is one of ours in iptables. It is written whole, in one transaction.
type Chain struct {
	IsIPv6      bool
	Table, Name string
	// From has the built-in chains that jump to it, for the packets of Match. They must have no other rule of ours.
	From  []string
	Match string
}

func (chain Chain) jumps() (jumps []Rule) {
	for _, from := range chain.From {
		jumps = append(jumps, Rule{IsIPv6: chain.IsIPv6, Table: chain.Table, Chain: from, Match: chain.Match, Target: chain.Name})
	}
	return jumps
}

// restore makes or empties the chain, and then carries out these commands.
func (chain Chain) restore(commands ...string) error {
	program := exec.Command(iptables(chain.IsIPv6)+"-restore", "-w", "2", "--noflush")
	lines := slices.Concat([]string{"*" + chain.Table, ":" + chain.Name + " - [0:0]"}, commands, []string{"COMMIT\n"})
	program.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	_, err := run(program)
	return errs.Wrap(err, "writing our chain %s", chain.Name)
}

// Put gives the chain these rules, which are words for iptables.
func (chain Chain) Put(rules []string) error {
	var commands []string
	for _, rule := range rules {
		commands = append(commands, fmt.Sprint("-A ", chain.Name, " ", rule))
	}
	for _, jump := range chain.jumps() {
		// A second copy does no harm.
		if _, ours := jump.Look(); ours == 0 {
			commands = append(commands, jump.command("-I"))
		}
	}
	return chain.restore(commands...)
}

// Remove removes the chain and the jumps to it. Missing ones are no failure.
func (chain Chain) Remove() error {
	if err := errs.Each(chain.jumps(), Rule.Remove); err != nil {
		return err
	}
	return chain.restore("-X " + chain.Name)
}
