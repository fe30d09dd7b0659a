package handover

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

/*
 * A strict trial treats packets as the node will after the commit. The pods leave flannel's bridge, which would carry their multicast,
 * and give their packets its name in the owner's rules. The chains of kube-router and flannel accept nothing more.
 * A trial that an earlier release began stays as it is until its next switch to Cilium.
 */

func (node *Node) isStrict(network requests.Network) (bool, error) {
	if network != requests.Cilium {
		return false, nil
	}
	return store.Exists(node.state.Strict)
}

// beStrict is part of a request to switch to Cilium, for which the operator was asked.
func (node *Node) beStrict() error {
	network, networkErr := node.state.Network()
	isStrict, err := store.Exists(node.state.Strict)
	if err := errors.Join(networkErr, err); isStrict || network != requests.Flannel || err != nil {
		return err
	}
	return store.Put(node.state.Strict, "", 0o600)
}

const notIn, notOut = "! -i " + pods.Bridge, "! -o " + pods.Bridge

// skips returns the rules that end the chains of kube-router and flannel early. Both append to them, and keep what they find there.
// On flannel every packet of the node's pods passes the bridge. So no policy depends on when these go, and kube-router may bring back
// one that was removed during its sync.
func skips(family requests.Family) []kernel.Rule {
	skip := func(table, chain, match string) kernel.Rule {
		return kernel.Rule{IsIPv6: family.Router.Is6(), Table: table, Chain: chain, Match: match, Target: "RETURN"}
	}
	return []kernel.Rule{
		skip("filter", "KUBE-ROUTER-INPUT", notIn),
		skip("filter", "KUBE-ROUTER-OUTPUT", notOut),
		skip("filter", "KUBE-ROUTER-FORWARD", notIn+" "+notOut),
		skip("filter", "FLANNEL-FWD", notIn+" "+notOut),
		// flannel masquerades a client outside on its way to another node's pod.
		skip("nat", "FLANNEL-POSTRTG", fmt.Sprintf("! -s %s -d %s", family.Cluster, family.Cluster)),
	}
}

// forwards returns the rules of CILIUM_FORWARD. kube-router loses those that an agent writes during its sync, and the agent writes them
// again only after half an hour. Meanwhile a host that drops by default would forward nothing for its pods.
func forwards(family requests.Family) (rules []kernel.Rule) {
	for _, match := range []string{"-i lxc+ " + notOut, "-i " + router + " " + notOut, notIn + " -o " + router} {
		rules = append(rules, kernel.Rule{IsIPv6: family.Router.Is6(), Table: "filter", Chain: "FORWARD", Match: match, Target: "ACCEPT"})
	}
	return rules
}

func (node *Node) strictRules() (rules []kernel.Rule) {
	for _, family := range node.settings.Families {
		rules = slices.Concat(rules, forwards(family), skips(family))
	}
	return rules
}

// keepStrict is part of the keeper's round, so that no switch waits for iptables.
func (node *Node) keepStrict(network requests.Network) error {
	isStrict, strictErr := node.isStrict(network)
	isCommitted, commitErr := store.Exists(node.state.Committed)
	if err := errors.Join(strictErr, commitErr); err != nil {
		return err
	}
	// It takes all our rules of one chain.
	keep := func(rules ...kernel.Rule) error {
		switch hasChain, ours := rules[0].Look(); {
		case isStrict && hasChain && ours < len(rules):
			return errs.Each(rules, kernel.Rule.EnsureFirst)
		case network == requests.Flannel && ours > 0:
			return errs.Each(rules, kernel.Rule.Remove)
		}
		return nil
	}
	err := errs.Each(node.settings.Families, func(family requests.Family) error {
		// The commit removes the bridge, and the chains of the skips.
		if err := keep(forwards(family)...); isCommitted || err != nil {
			return err
		}
		return errs.Each(skips(family), func(rule kernel.Rule) error { return keep(rule) })
	})
	if isStrict && !isCommitted {
		err = errors.Join(err, node.emptyBridge())
	}
	return err
}

// emptyBridge takes the lock for each pod, so that a switch back need not wait for all.
// It stops after half a second, because a lease may end. Each pod that leaves wakes the keeper for another round.
func (node *Node) emptyBridge() error {
	ends, err := pods.Ends()
	if ends = slices.DeleteFunc(ends, func(end netlink.Link) bool { return !pods.IsBridged(end) }); len(ends) == 0 {
		return err
	}
	pace, limit := kernel.Pacer(), time.Now().Add(500*time.Millisecond)
	return errors.Join(err, errs.Each(ends, func(end netlink.Link) error {
		if time.Now().After(limit) {
			return nil
		}
		pace()
		if err := pods.ForgetBridge(end); err != nil {
			return err
		}
		return node.state.Switching.During(func() error {
			if network, err := node.state.Network(); network != requests.Cilium {
				return err
			}
			return pods.LeaveBridge(end)
		})
	}))
}

// fillBridge prepares a switch to flannel, and returns the ends that can go there.
func (node *Node) fillBridge(ends []netlink.Link) ([]netlink.Link, error) {
	hasBridge, err := kernel.Has(pods.Bridge)
	if !hasBridge && err == nil {
		err = node.makeBridge()
	}
	joined, joinErr := pods.JoinBridge(ends)
	return joined, errors.Join(err, joinErr)
}

// restoreSubnets comes after a switch to flannel, which must not wait for what a pod has in its namespace. Pods work without it.
func (node *Node) restoreSubnets() {
	errs.Warn(node.whileAdopting(func() error { return pods.RestoreSubnets(node.settings) }))
}
