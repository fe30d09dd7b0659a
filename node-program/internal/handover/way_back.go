package handover

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// A rollback needs neither Cilium's agent nor the API's consent. So after a commit, the keeper does what the trial's values did.

const (
	containerdConfig = "/var/lib/rancher/k3s/agent/etc/containerd/config.toml"
	identityMark     = 0xf00
)

// Stay keeps the node on flannel while the ConfigMap names Cilium.
func (node *Node) Stay(nothing) (nothing, error) {
	return node.withKeeper(node.state.Stay, func() error { return node.state.Switching.During(node.converge) })
}

// withoutIdentityMark returns the rules that take the place of enableIdentityMark: false.
// kube-router takes two bits of that mark for its own, and Cilium would then judge the packet as another pod's.
func (node *Node) withoutIdentityMark() (rules []kernel.Rule) {
	for _, family := range node.settings.Families {
		rules = append(rules, kernel.Rule{
			IsIPv6: family.Router.Is6(), Table: "mangle", Chain: "PREROUTING",
			Match:  fmt.Sprintf("-s %s -m mark --mark %#x/0xf00", family.Cluster, identityMark),
			Target: "MARK --set-xmark 0/0xffff0fff",
		})
	}
	return rules
}

// withoutMasquerading returns the rules that take the place of ipv4NativeRoutingCIDR.
// Cilium would masquerade flannel's packets between nodes, and policies would refuse them. Its rules outlast its agent.
func (node *Node) withoutMasquerading() (rules []kernel.Rule) {
	for _, family := range node.settings.Families {
		rules = append(rules, kernel.Rule{
			IsIPv6: family.Router.Is6(), Table: "nat", Chain: "CILIUM_POST_nat",
			Match: fmt.Sprintf("-s %s -d %s ! -o cilium_+", family.Own, family.Cluster), Target: "RETURN",
		})
	}
	return rules
}

// withTracking returns the rules that cancel installNoConntrackIptablesRules. flannel and kube-proxy need conntrack for the pods' packets.
func (node *Node) withTracking() (rules []kernel.Rule) {
	for _, family := range node.settings.Families {
		for _, chain := range []string{"CILIUM_PRE_raw", "CILIUM_OUTPUT_raw"} {
			rules = append(rules, kernel.Rule{
				IsIPv6: family.Router.Is6(), Table: "raw", Chain: chain,
				Match: fmt.Sprintf("-s %s -m mark --mark 0/0xf00", family.Cluster), Target: "RETURN",
			})
		}
	}
	return rules
}

// keepWayBackRules adds the rules that the node needs while kube-router or flannel may meet an agent with its final values.
// isPolled: no notification would tell that one is gone.
func (node *Node) keepWayBackRules(hearsRules bool) (isPolled bool, err error) {
	isCommitted, commitErr := store.Exists(node.state.Committed)
	wasCommitted, err := store.Exists(node.state.Uncommitted)
	var rules []kernel.Rule
	if isCommitted || wasCommitted {
		rules = node.withoutIdentityMark()
	}
	if wasCommitted {
		rules = slices.Concat(rules, node.withoutMasquerading(), node.withTracking())
	}
	err = errors.Join(commitErr, err, errs.Each(rules, func(rule kernel.Rule) error {
		if isThere, err := rule.InNftables(); hearsRules && isThere && err == nil {
			return nil
		}
		isPolled = true
		return rule.EnsureFirst()
	}))
	return isPolled, err
}

// keepBypassed needs the lock Switching.
func (node *Node) keepBypassed(network requests.Network) error {
	if wasCommitted, err := store.Exists(node.state.Uncommitted); !wasCommitted || network != requests.Flannel {
		return err
	}
	return errors.Join(pods.KeepBypassed(), node.bypassHooks())
}

// followRollback takes back the commit of a node that has missed a rollback, once K3s has brought flannel and kube-router.
func (node *Node) followRollback(ctx context.Context) {
	for logged := ""; ctx.Err() == nil; time.Sleep(time.Second) {
		err := node.requireFormerK3s()
		if err == nil {
			_, err = node.Uncommit(nothing{})
		}
		if err == nil {
			logs.Info.Printf("the move was rolled back, and this node follows")
			return
		}
		if err.Error() != logged {
			logged = err.Error()
			logs.Info.Printf("the move was rolled back, and this node waits: %s", logged)
		}
	}
}

// requireFormerK3s fails unless K3s runs as before the commit. flannel's interface alone proves nothing: it outlasts flannel.
func (node *Node) requireFormerK3s() error {
	configuration, err := store.Text(containerdConfig)
	if err != nil {
		return err
	}
	if !strings.Contains(configuration, filepath.Dir(node.state.Conflist)) {
		return errors.New("K3s has not started with flannel yet")
	}
	// Without the note, policies are on the safe side.
	if !node.hadKubeRouter(true) {
		return nil
	}
	forward, err := kernel.Run("iptables", "-w", "2", "-S", "FORWARD")
	if err == nil && !strings.Contains(forward, "-j KUBE-ROUTER-FORWARD") {
		return errors.New("kube-router has not written its rules yet")
	}
	return err
}
