// Package handover is all that a node does in a move in place: the requests, the keeper and the CNI plugin.
package handover

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Node carries out the requests. Its settings have no families while it has no keeper.
type Node struct {
	state    store.State
	keys     decision.Keys
	clock    store.Clock
	settings requests.Settings
}

type nothing = requests.Nothing

// Open reads the node's settings, and makes the folder of its locks.
func Open(state store.State, keys decision.Keys) (*Node, error) {
	clock, clockErr := store.OpenClock()
	settings, err := state.ReadSettings()
	return &Node{state, keys, clock, settings}, errors.Join(clockErr, errs.Ignore(err, fs.ErrNotExist), os.MkdirAll(state.Live, 0o700))
}

func (node *Node) hasKeeper() bool { return len(node.settings.Families) > 0 }

// requireNetwork fails with this reason unless that network carries the pods.
func (node *Node) requireNetwork(wanted requests.Network, reason string) error {
	if network, err := node.state.Network(); err != nil || network == wanted {
		return err
	}
	return errors.New(reason)
}

var errNoKeeper = errors.New("this node has no keeper")

// withKeeper runs the steps in order, if the node has a keeper. A request may arrive after the end of their run.
func (node *Node) withKeeper(steps ...func() error) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, errNoKeeper
	}
	return nothing{}, errs.InOrder(steps...)
}

// Ask reads the cluster's decision, and remembers it. It has more patience than the keeper, because no lease waits for it. migrate waits 30 s.
func (node *Node) Ask(nothing) (answer requests.AskAnswer, err error) {
	api, err := node.keys.Open()
	if err != nil {
		return answer, err
	}
	defer api.Close()
	if answer.Network, err = api.Ask(context.Background(), 25*time.Second); err != nil {
		return answer, err
	}
	// migrate asks when it has confirmed a switch. One to Cilium ends a Stay.
	if node.requireNetwork(requests.Cilium, "") == nil {
		err = store.Remove(node.state.Stays)
	}
	return answer, errors.Join(err, node.state.Decide(answer.Network))
}

func (node *Node) adoptAll() error { return pods.AdoptAll(node.state, node.settings) }

// Adopt gives every running pod an endpoint.
func (node *Node) Adopt(nothing) (nothing, error) {
	return node.withKeeper(pods.RenumberAhead, node.adoptAll, node.restoreWeights)
}

// GetReady does what must come just before a switch to Cilium.
func (node *Node) GetReady(nothing) (nothing, error) {
	return node.withKeeper(node.state.UseTrialRoutes, looseBridge.Set, node.addRules, node.adoptAll, node.makeRouterGlobal)
}

// Release gives every pod back to flannel.
func (node *Node) Release(nothing) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, nil
	}
	if err := node.requireNetwork(requests.Flannel, "the pods of this node are still on Cilium"); err != nil {
		return nothing{}, err
	}
	if err := store.Remove(node.state.Conflist); err != nil {
		return nothing{}, err
	}
	err := node.state.Releasing.During(func() error {
		return pods.Each(func(pod pods.Pod) error { return pod.Release(node.settings) })
	})
	return nothing{}, errors.Join(err, node.awaitOpen())
}
