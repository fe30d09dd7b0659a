package handover

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"cni-migrate/node-program/internal/pods"
)

// routerRules is what kube-router has in one family's table filter. Source: kube-router 2.0.1 to 2.6.3, pkg/controllers/netpol/pod.go.
type routerRules struct {
	// It adds its jump to FORWARD when it starts, and lets everything through until it has synced.
	hasStarted, hasSynced bool
	jumps                 map[netip.Addr]podJump
	// policies has, for each pod's chain, how its rules that lead to a policy begin: -d, -s, or -m for both directions.
	policies map[string][]string
}

type podJump struct{ comment, chain string }

var (
	podJumpRule = regexp.MustCompile(`(?m)^-A KUBE-ROUTER-FORWARD -d (\S+)/\d+ -m comment --comment "(.*)" -j (KUBE-POD-FW-\w+)$`)
	policyRule  = regexp.MustCompile(`(?m)^-A (KUBE-POD-FW-\w+) (-[dsm]) .*"run through nw policy `)
)

func parseRouterRules(text string) routerRules {
	rules := routerRules{
		hasStarted: strings.Contains(text, `"kube-router netpol - `),
		hasSynced:  strings.Contains(text, "rule to explicitly ACCEPT traffic that comply"),
		jumps:      map[netip.Addr]podJump{},
		policies:   map[string][]string{},
	}
	for _, found := range podJumpRule.FindAllStringSubmatch(text, -1) {
		if address, err := netip.ParseAddr(found[1]); err == nil {
			rules.jumps[address] = podJump{found[2], found[3]}
		}
	}
	for _, found := range policyRule.FindAllStringSubmatch(text, -1) {
		rules.policies[found[1]] = append(rules.policies[found[1]], found[2])
	}
	return rules
}

// of tells whether the pod has a chain, and whether that restricts this direction.
// The rules of a pod that has ended may still have the address, so the name must agree. iptables cuts a long comment.
func (rules routerRules) of(pod pods.Pod, one exposure) (hasChain, isRestricted bool) {
	jump, has := rules.jumps[one.address]
	whole := "rule to jump traffic destined to POD name:" + pod.Name + " namespace: " + pod.Namespace + " to chain " + jump.chain
	if !has || !strings.HasPrefix(whole, jump.comment) {
		return false, false
	}
	policies := rules.policies[jump.chain]
	return true, slices.Contains(policies, podEnds[one.direction]) || slices.Contains(policies, "-m")
}
