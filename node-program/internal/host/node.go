// Package host saves and restores a node's own network, and removes from it what is Cilium's.
package host

import (
	"fmt"
	"regexp"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Node carries out the requests. None of them needs a keeper.
type Node struct{ State store.State }

type nothing = requests.Nothing

// PortmapAgain writes the rules for the pods' host ports again. It takes only a plain name, which becomes a part of paths.
func (Node) PortmapAgain(request requests.PortmapAgain) (nothing, error) {
	if !regexp.MustCompile(`^[a-z0-9]+$`).MatchString(request.Network) {
		return nothing{}, fmt.Errorf("%q is no CNI network", request.Network)
	}
	return nothing{}, pods.MapPortsAgain(request.Network)
}

// LookAtMoved lists the moved pods, by whether they have Cilium's MTUs and routes.
func (node Node) LookAtMoved(nothing) (answer requests.LookAtMovedAnswer, err error) {
	answer.Like, answer.Unlike, err = pods.Moved(node.State)
	return answer, err
}

// RepairPods gives the moved pods Cilium's MTUs and routes.
func (node Node) RepairPods(nothing) (nothing, error) { return nothing{}, pods.RepairAll(node.State) }

// ApplyPoliciesAgain makes the agent write the policy maps of all pods. It runs to its end also if its connection is lost.
func (Node) ApplyPoliciesAgain(nothing) (nothing, error) {
	return nothing{}, cilium.WritePoliciesAgain()
}
