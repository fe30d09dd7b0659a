package handover

import (
	"errors"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// After a boot, the agent compiles the pods' program for the first endpoint, and kills the compiler when that endpoint is deleted.
// If compiling takes longer than a pod waits, every attempt begins anew, and no pod ever starts.
// Cilium's health endpoint would outlast the pods' attempts, but it is off during the move.

// placeholder is an endpoint that nobody waits for. It has no address, and its interface does not exist.
// So it carries no packet, and if we leave it, the agent collects it within ten minutes.
var placeholder = cilium.Endpoint{Sandbox: "cni-migrate-placeholder", Link: "lxcplaceholder"}

// keepCompiling makes the placeholder when a pod has waited in vain, and deletes it when a pod has joined.
func (node *Node) keepCompiling(joinErr error) error {
	// The file spares all other pods a request to the agent, which limits their rate.
	mayExist := node.state.Live + "/placeholder"
	if errors.Is(joinErr, cilium.ErrNotBuilt) {
		return errs.Wrap(errors.Join(store.Save(mayExist), ensurePlaceholder()), "making the placeholder endpoint")
	}
	if isNoted, err := store.Exists(mayExist); !isNoted || joinErr != nil {
		return err
	}
	if err := cilium.ForgetEndpoint(placeholder.Sandbox); err != nil {
		return errs.Wrap(err, "deleting the placeholder endpoint")
	}
	return store.Remove(mayExist)
}

func ensurePlaceholder() error {
	if exists, err := cilium.HasEndpoint(placeholder.Sandbox); exists || err != nil {
		return err
	}
	return placeholder.Create(nil)
}
