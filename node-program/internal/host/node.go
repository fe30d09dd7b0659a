// Package host saves and restores a node's own network, and removes from it what is Cilium's.
package host

import (
	"fmt"
	"regexp"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// Node carries out the orders. None of them needs a keeper.
type Node struct{ State store.State }

type nothing = orders.Nothing

// PortmapAgain writes the rules for the pods' host ports again. It takes only a plain name, which becomes a part of paths.
func (Node) PortmapAgain(order orders.PortmapAgain) (nothing, error) {
	if !regexp.MustCompile(`^[a-z0-9]+$`).MatchString(order.Network) {
		return nothing{}, fmt.Errorf("%q is no CNI network", order.Network)
	}
	return nothing{}, pods.MapPortsAgain(order.Network)
}

// LookAtMoved lists the moved pods, by whether they have Cilium's MTUs and routes.
func (node Node) LookAtMoved(nothing) (answer orders.LookAtMovedAnswer, err error) {
	answer.Like, answer.Unlike, err = pods.Moved(node.State)
	return answer, err
}

// MendPods gives the moved pods Cilium's MTUs and routes.
func (node Node) MendPods(nothing) (nothing, error) { return nothing{}, pods.MendAll(node.State) }

// ApplyPoliciesAgain makes the agent write the policy maps of all pods. It runs to its end also if its connection is lost.
func (Node) ApplyPoliciesAgain(nothing) (nothing, error) {
	return nothing{}, cilium.WritePoliciesAgain()
}
