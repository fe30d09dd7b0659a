// Package handover is all that a node does in a move in place: the orders, the keeper and the CNI plugin.
package handover

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// Node has no families while it has no keeper.
type Node struct{ settings orders.Settings }

type nothing = orders.Nothing

// Open reads the node's settings.
func Open() (*Node, error) {
	settings, err := store.ReadSettings()
	return &Node{settings}, kernel.Ignore(err, fs.ErrNotExist)
}

func (node *Node) hasKeeper() bool { return len(node.settings.Families) > 0 }

var errNoKeeper = errors.New("this node has no keeper")

// withKeeper is for orders that may arrive after the end of their run.
func (node *Node) withKeeper(steps ...func() error) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, errNoKeeper
	}
	return nothing{}, kernel.InOrder(steps...)
}

// Ask has more patience than the keeper, because no lease waits for it. migrate waits 30 s.
func (node *Node) Ask(nothing) (answer orders.AskAnswer, err error) {
	api, err := decision.Kubelet.Open()
	if err != nil {
		return answer, err
	}
	defer api.Close()
	if answer.Network, err = api.Ask(context.Background(), 25*time.Second); err != nil {
		return answer, err
	}
	return answer, store.Decide(answer.Network)
}

func (node *Node) adoptAll() error { return pods.AdoptAll(node.settings) }

// Adopt gives every running pod an endpoint.
func (node *Node) Adopt(nothing) (nothing, error) {
	return node.withKeeper(func() error { pods.RenumberAhead(); return nil }, node.adoptAll, restoreWeights)
}

// GetReady comes just before a switch to Cilium.
func (node *Node) GetReady(nothing) (nothing, error) {
	return node.withKeeper(looseBridge.Set, node.addRules, node.adoptAll, node.makeRouterGlobal)
}

// Release gives every pod back to flannel.
func (node *Node) Release(nothing) (nothing, error) {
	if !node.hasKeeper() {
		return nothing{}, nil
	}
	if store.Network() != orders.Flannel {
		return nothing{}, errors.New("the pods of this node are still on Cilium")
	}
	if err := store.Remove(store.Conflist); err != nil {
		return nothing{}, err
	}
	return nothing{}, store.Releasing.During(func() error {
		return pods.Each(func(pod pods.Pod) error { return pod.Release(node.settings) })
	})
}
