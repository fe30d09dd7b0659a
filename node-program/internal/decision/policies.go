package decision

import (
	"context"
	"net/url"
	"slices"
)

// Direction is a policy type of a NetworkPolicy.
type Direction string

// The directions, as the API writes them.
const (
	Ingress Direction = "Ingress"
	Egress  Direction = "Egress"
)

// OpenAsKubeRouter reads the keys with which kube-router reads pods and policies. The kubelet may read no policy.
func (keys Keys) OpenAsKubeRouter() (API, error) {
	return keys.openAs(string(keys) + "/client-k3s-controller")
}

// Policy is what decides which pods a NetworkPolicy restricts.
type Policy struct {
	Spec struct {
		PolicyTypes []Direction
		PodSelector struct {
			MatchLabels      map[string]string
			MatchExpressions []struct {
				Key, Operator string
				Values        []string
			}
		}
	}
}

// Restricts tells whether the policy applies to a pod of its namespace in this direction.
func (policy Policy) Restricts(pod Pod, direction Direction) bool {
	selector, labels := policy.Spec.PodSelector, pod.Metadata.Labels
	for key, wanted := range selector.MatchLabels {
		if value, has := labels[key]; !has || value != wanted {
			return false
		}
	}
	for _, term := range selector.MatchExpressions {
		value, has := labels[term.Key]
		isIn := has && slices.Contains(term.Values, value)
		// An operator that is not known selects the pod.
		if map[string]bool{"In": !isIn, "NotIn": isIn, "Exists": !has, "DoesNotExist": has}[term.Operator] {
			return false
		}
	}
	return slices.Contains(policy.Spec.PolicyTypes, direction)
}

// Pod is what kube-router reads of one.
type Pod struct {
	Metadata struct{ Labels map[string]string }
	Status   struct{ PodIP string }
}

// Policies lists those of a namespace.
func (api API) Policies(ctx context.Context, namespace string) ([]Policy, error) {
	var list struct{ Items []Policy }
	err := api.get(ctx, "/apis/networking.k8s.io/v1/namespaces/"+url.PathEscape(namespace)+"/networkpolicies", into(&list))
	return list.Items, err
}

// Pod reads one.
func (api API) Pod(ctx context.Context, namespace, name string) (pod Pod, err error) {
	err = api.get(ctx, "/api/v1/namespaces/"+url.PathEscape(namespace)+"/pods/"+url.PathEscape(name), into(&pod))
	return pod, err
}
