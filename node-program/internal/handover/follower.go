package handover

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// follower writes the cluster's decision to the node's file, where the keeper finds it. So no lease waits for the API.
type follower struct {
	node *Node
	// Nil until the API has been asked.
	last    atomic.Pointer[error]
	changed bell
}

func (node *Node) follow(told, changed bell) *follower {
	f := &follower{node: node, changed: changed}
	go func() {
		for {
			// A request to go back changes the node's file and not the ConfigMap, so no watch would tell that they differ.
			ctx, cancel := told.context()
			if err := f.listen(ctx); ctx.Err() == nil && err != nil {
				f.report(fmt.Errorf("can't read the ConfigMap cni-migrate-handover: %w", err))
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
			cancel()
		}
	}()
	return f
}

func (f *follower) problem() (isKnown bool, err error) {
	if last := f.last.Load(); last != nil {
		return true, *last
	}
	return false, nil
}

func (f *follower) report(err error) {
	if before := f.last.Swap(&err); before == nil || (*before == nil) != (err == nil) {
		f.changed.ring()
	}
}

// isRolledBack watches the ConfigMap until it says so, or can't be watched any more.
func (f *follower) isRolledBack(ctx context.Context) bool {
	api, err := f.node.keys.Open()
	if err != nil {
		return false
	}
	defer api.Close()
	return api.AwaitUncommit(ctx)
}

// listen asks the API, and then watches it. It returns when the API must be asked again.
func (f *follower) listen(ctx context.Context) error {
	node := f.node
	isCommitted, err := store.Exists(node.state.Committed)
	if err != nil {
		return err
	}
	if isCommitted {
		f.report(nil)
		// It needs no API to stay on Cilium, so one that is away is no error.
		if f.isRolledBack(ctx) {
			node.followRollback(ctx)
		}
		return nil
	}
	api, err := node.keys.Open()
	if err != nil {
		return err
	}
	defer api.Close()
	// A renewal must not cut this short: on a slow node it takes longer than from one renewal to the next.
	network, err := api.Ask(context.WithoutCancel(ctx), 8*time.Second)
	if err != nil {
		return err
	}
	if err := node.state.Decide(network); err != nil {
		return err
	}
	standing, err := node.state.Standing()
	if err != nil {
		return err
	}
	// It takes 10 s to notice that a watch is dead. A lease may end before that, so meanwhile the node asks every second.
	if standing.IsLeased(node.clock.NowMs()) {
		f.report(nil)
		return nil
	}
	err = api.Watch(ctx, func(network requests.Network) error {
		f.report(nil)
		return node.state.Decide(network)
	})
	if errors.Is(err, decision.ErrForbidden) {
		f.report(nil)
		return nil
	}
	return err
}
