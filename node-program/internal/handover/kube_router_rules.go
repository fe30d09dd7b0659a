package handover

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// routerRules is what kube-router has in one family's table filter. It is read by chains, addresses and jumps: the comments
// differ between releases. Source: kube-router 2.0.1 to 2.12.1, pkg/controllers/netpol/pod.go.
type routerRules struct {
	// It adds its jump to FORWARD when it starts, and lets everything through until it has synced.
	hasStarted, hasSynced bool
	// chains has the chain that judges the packets to an address. Each sync gives it another name.
	chains map[netip.Addr]string
	// policies has, for each pod's chain, how its rules that lead to a policy begin: -d, -s, or nothing for both directions.
	policies map[string][]string
}

var (
	comment = regexp.MustCompile(` -m comment --comment ("(\\.|[^"\\])*"|\S+)`)

	startRule = regexp.MustCompile(`^-A FORWARD -j KUBE-ROUTER-FORWARD$`)
	// acceptRule is all that a sync writes on a node without pods, up to 2.6.3.
	acceptRule  = regexp.MustCompile(`^-A (INPUT|FORWARD|OUTPUT) -m mark --mark 0x20000/0x20000 -j ACCEPT$`)
	podJumpRule = regexp.MustCompile(`^-A KUBE-ROUTER-FORWARD -d (\S+)/\d+ -j (KUBE-POD-FW-\w+)$`)
	policyRule  = regexp.MustCompile(`^-A (KUBE-POD-FW-\w+)(?: (-[ds]) \S+)? -j KUBE-NWPLCY-[A-Z2-7]{16}$`)
)

func parseRouterRules(text string) routerRules {
	rules := routerRules{chains: map[netip.Addr]string{}, policies: map[string][]string{}}
	for line := range strings.Lines(text) {
		// Most lines are those of the policies' own chains.
		if strings.HasPrefix(line, "-A KUBE-NWPLCY-") {
			continue
		}
		rule := comment.ReplaceAllString(strings.TrimSpace(line), "")
		rules.hasStarted = rules.hasStarted || startRule.MatchString(rule)
		// The RETURN is ours.
		isOfSync := strings.HasPrefix(rule, "-A KUBE-ROUTER-FORWARD ") && !strings.HasSuffix(rule, " -j RETURN")
		rules.hasSynced = rules.hasSynced || isOfSync || acceptRule.MatchString(rule)
		if found := podJumpRule.FindStringSubmatch(rule); found != nil {
			if address, err := netip.ParseAddr(found[1]); err == nil {
				rules.chains[address] = found[2]
			}
		} else if found := policyRule.FindStringSubmatch(rule); found != nil {
			rules.policies[found[1]] = append(rules.policies[found[1]], found[2])
		}
	}
	return rules
}

// of returns the chain of the address, if it has one, and whether that restricts this direction.
func (rules routerRules) of(one exposure) (chain string, isRestricted bool) {
	chain = rules.chains[one.address]
	policies := rules.policies[chain]
	return chain, slices.Contains(policies, podEnds[one.direction]) || slices.Contains(policies, "")
}
