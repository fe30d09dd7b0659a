package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
)

// taintJoiners keeps pods off nodes that join, if this node is a server. decided: the cluster may have chosen another network.
// Its errors go to the node's journal. They stop no move, because a run notices such nodes itself.
func taintJoiners(decided bell) {
	for logged := ""; ; time.Sleep(time.Second) {
		ctx, cancel := decided.context()
		err := decision.Kubelet.KeepJoinersEmpty(ctx, decision.Admin)
		cancel()
		switch {
		case errors.Is(err, decision.ErrNoAdmin):
			return
		case err == nil:
			logged = ""
		case err.Error() != logged:
			logged = err.Error()
			errs.Warn(fmt.Errorf("looking for nodes that join: %w", err))
		}
	}
}

// context returns one that ends with the next ring.
func (b bell) context() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		select {
		case <-b:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
