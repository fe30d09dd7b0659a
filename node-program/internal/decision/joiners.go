package decision

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"cni-migrate/node-program/internal/requests"
)

// A node that joins has flannel, and while Cilium carries the others, their policies refuse its pods. A taint keeps pods off it.
// src/moves/in-place/joiner-taint.ts has the same key, and takes the marks away too.

const (
	// joined is the key of the taint, of a label and of an annotation. The label stays when the owner removes the taint, so that
	// the node does not get it again. The annotation has the Event's text, because an Event is gone after an hour.
	joined = "cni-migrate.io/joined-during-move"
	// admitted is the label that every node which takes part has before the switch.
	admitted = "cni-migrate.io/cilium"

	nodes    = "/api/v1/nodes"
	patience = 10 * time.Second

	advice = "This node joined during a move to Cilium. If it runs flannel, the policies of other nodes refuse its pods. " +
		"So the taint " + joined + " keeps new pods off it; those that were placed before stay. " +
		"Add the node to the inventory, then type: migrate resume --until trial"
)

// Admin is the client of a server that may do everything, without .crt and .key. An agent has none.
// No kubelet may change a taint, or another node (NodeRestriction).
const Admin = "/var/lib/rancher/k3s/server/tls/client-admin"

// ErrNoAdmin is the error of KeepJoinersEmpty on an agent.
var ErrNoAdmin = errors.New("this node is no server")

type node struct {
	Metadata struct {
		Name, UID, ResourceVersion string
		CreationTimestamp          time.Time
	}
	// Taints of others go back as they came.
	Spec struct{ Taints []map[string]any }
}

// KeepJoinersEmpty taints each node that joins while the decision is Cilium. With flannel it removes those taints, and waits.
// It returns nil when it must be called again: a watch has ended, or ctx has. All servers may do this at once.
func (keys Keys) KeepJoinersEmpty(ctx context.Context, admin string) error {
	if _, err := os.Stat(admin + ".key"); errors.Is(err, os.ErrNotExist) {
		return ErrNoAdmin
	}
	api, err := keys.openAs(admin)
	if err != nil {
		return err
	}
	defer api.Close()
	decision, err := api.decision(ctx)
	if err == nil && decision.Data.Network == string(requests.Cilium) {
		// The API sends nothing of the other nodes, so this costs nothing until one joins.
		err = api.get(ctx, nodes+"?watch=1&labelSelector="+url.QueryEscape("!"+admitted+",!"+joined), func(body *json.Decoder) error {
			return api.taintEach(ctx, body)
		})
	} else if err == nil {
		if err = api.untaintAll(ctx); err == nil {
			<-ctx.Done()
		}
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (api API) decision(ctx context.Context) (object configMap, err error) {
	if err := api.exchange(ctx, http.MethodGet, configMaps+"/"+name, nil, &object); err != nil {
		return object, fmt.Errorf("reading the ConfigMap %s: %w", name, err)
	}
	return object, nil
}

func (api API) exchange(ctx context.Context, method, path string, sent, answer any) (err error) {
	var body []byte
	if sent != nil {
		if body, err = json.Marshal(sent); err != nil {
			return fmt.Errorf("encoding a request: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return api.call(ctx, method, path, body, into(answer))
}

func (api API) taintEach(ctx context.Context, watch *json.Decoder) error {
	for {
		var event struct {
			Type   string
			Object node
		}
		// However a watch ends, the next one begins with all nodes that it selects.
		if watch.Decode(&event) != nil || event.Type == "ERROR" {
			return nil //nolint:nilerr // see above
		}
		if event.Type != "ADDED" && event.Type != "MODIFIED" {
			continue
		}
		decision, err := api.decision(ctx)
		if err != nil {
			return err
		}
		// An older node is no joiner, whatever has become of its label.
		if decision.Data.Network != string(requests.Cilium) || !event.Object.Metadata.CreationTimestamp.After(decision.Metadata.CreationTimestamp) {
			continue
		}
		// After a conflict, the watch brings the node as it is now, unless another server has tainted it.
		if err := api.taint(ctx, event.Object); err != nil && !errors.Is(err, errChanged) {
			return fmt.Errorf("tainting %s: %w", event.Object.Metadata.Name, err)
		}
	}
}

// mark sets our label, annotation and taints on a node. nil removes a key.
// It fails with errChanged if the node is not as it was read: a patch replaces all of its taints.
func (api API) mark(ctx context.Context, one node, label, annotation any, taints ...map[string]any) error {
	others := slices.DeleteFunc(one.Spec.Taints, func(taint map[string]any) bool { return taint["key"] == joined })
	return api.exchange(ctx, http.MethodPatch, nodes+"/"+url.PathEscape(one.Metadata.Name), map[string]any{
		"metadata": map[string]any{
			"resourceVersion": one.Metadata.ResourceVersion,
			"labels":          map[string]any{joined: label},
			"annotations":     map[string]any{joined: annotation},
		},
		"spec": map[string]any{"taints": append(others, taints...)},
	}, &struct{}{})
}

// taint taints a node, and writes an Event. It is usually in time: a new node has the taint not-ready until its kubelet has reported, and a controller has seen that.
// NoExecute would also end pods that have come before, but those may have run for days in a trial that an earlier release began.
func (api API) taint(ctx context.Context, one node) error {
	if err := api.mark(ctx, one, "true", advice, map[string]any{"key": joined, "effect": "NoSchedule"}); err != nil {
		return err
	}
	now := time.Now().UTC().Format(time.RFC3339)
	err := api.exchange(ctx, http.MethodPost, "/api/v1/namespaces/default/events", map[string]any{
		"metadata":       map[string]any{"generateName": "cni-migrate."},
		"involvedObject": map[string]any{"apiVersion": "v1", "kind": "Node", "name": one.Metadata.Name, "uid": one.Metadata.UID},
		"source":         map[string]any{"component": "cni-migrate"},
		"type":           "Warning", "reason": "JoinedDuringMove", "message": advice,
		"count": 1, "firstTimestamp": now, "lastTimestamp": now,
	}, &struct{}{})
	if err != nil {
		return fmt.Errorf("writing its Event: %w", err)
	}
	return nil
}

func (api API) untaintAll(ctx context.Context) error {
	var list struct{ Items []node }
	if err := api.exchange(ctx, http.MethodGet, nodes+"?labelSelector="+url.QueryEscape(joined), nil, &list); err != nil {
		return fmt.Errorf("listing the nodes that have joined: %w", err)
	}
	for _, one := range list.Items {
		if err := api.mark(ctx, one, nil, nil); err != nil {
			return fmt.Errorf("removing the taint of %s: %w", one.Metadata.Name, err)
		}
	}
	return nil
}
