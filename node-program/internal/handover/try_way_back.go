package handover

import (
	"context"
	"errors"
	"slices"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
)

// TryWayBack reads kube-router's rules as a switch back would, and names the pods whose policies it does not find there. It changes nothing.
func (node *Node) TryWayBack(nothing) (answer requests.TryWayBackAnswer, err error) {
	rules, rulesErr := node.readRouterRules()
	running, listErr := pods.List()
	if err := errors.Join(rulesErr, listErr); err != nil || !node.hadKubeRouter(rules[false].hasStarted) {
		return answer, err
	}
	// migrate waits 30 s.
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	api := node.policyReader(ctx)
	defer api.close()
	for _, pod := range running {
		for _, one := range exposuresOf(pod) {
			if _, isRestricted := rules[one.address.Is6()].of(one); isRestricted {
				continue
			}
			hasPolicy, isUnborn, err := api.ask(pod, one.direction)
			// kube-router has no rules for a pod that the API lacks.
			if err := errs.Ignore(err, decision.ErrNotFound); err != nil {
				return answer, err
			}
			if hasPolicy && !isUnborn {
				answer.Unprotected = append(answer.Unprotected, pod.String())
			}
		}
	}
	answer.Unprotected = slices.Compact(answer.Unprotected)
	return answer, nil
}
