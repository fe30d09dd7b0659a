// Package decision reads which network the cluster has chosen, as the kubelet.
// It is one ConfigMap for all nodes, so they can't be told different things.
package decision

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"time"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
)

const (
	name       = "cni-migrate-handover"
	configMaps = "/api/v1/namespaces/kube-system/configmaps"
	// silence is the time after which a quiet connection is asked whether it lives. It has as long to answer.
	silence   = 5 * time.Second
	mostBytes = 4 << 20
)

// Keys is the folder in which K3s has the kubelet's keys and the API's address.
type Keys string

// Kubelet is that of a node.
const Kubelet Keys = "/var/lib/rancher/k3s/agent"

// API keeps its connection until Close.
type API struct {
	server string
	client *http.Client
}

// ErrForbidden is also the answer to a watch in a run that 0.12.0 or an earlier release began: its Role only lets nodes ask.
var ErrForbidden = errors.New("the API answers 403 Forbidden")

// ErrNotFound says that the API has no such object.
var ErrNotFound = errors.New("the API answers 404 Not Found")

var errChanged = errors.New("the API answers 409 Conflict")

var serverLine = regexp.MustCompile(`(?m)^\s*server: (\S+)`)

// Open reads the keys. K3s renews them when it starts.
func (keys Keys) Open() (API, error) { return keys.openAs(string(keys) + "/client-kubelet") }

// openAs reads the client's certificate and key from CLIENT.crt and CLIENT.key.
func (keys Keys) openAs(client string) (API, error) {
	config, configErr := os.ReadFile(string(keys) + "/kubelet.kubeconfig")
	authority, authorityErr := os.ReadFile(string(keys) + "/server-ca.crt")
	own, ownErr := tls.LoadX509KeyPair(client+".crt", client+".key")
	if err := errors.Join(configErr, authorityErr, ownErr); err != nil {
		return API{}, fmt.Errorf("reading K3s' keys: %w", err)
	}
	server, trusted := serverLine.FindSubmatch(config), x509.NewCertPool()
	if server == nil || !trusted.AppendCertsFromPEM(authority) {
		return API{}, fmt.Errorf("%s names no server, or has no certificate of it", keys)
	}
	dialer := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence, Interval: silence, Count: 1}}
	return API{string(server[1]), &http.Client{Transport: &http.Transport{
		TLSClientConfig:   &tls.Config{RootCAs: trusted, Certificates: []tls.Certificate{own}},
		DialContext:       dialer.DialContext,
		ForceAttemptHTTP2: true,
		// On an agent, TCP only leads to K3s' own load balancer.
		HTTP2: &http.HTTP2Config{SendPingTimeout: silence, PingTimeout: silence},
	}}}, nil
}

// Close ends the connection.
func (api API) Close() { api.client.CloseIdleConnections() }

func (api API) get(ctx context.Context, path string, read func(*json.Decoder) error) error {
	return api.call(ctx, http.MethodGet, path, nil, read)
}

// call sends JSON, which with PATCH is a merge patch.
func (api API) call(ctx context.Context, method, path string, body []byte, read func(*json.Decoder) error) error {
	request, err := http.NewRequestWithContext(ctx, method, api.server+path, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("making a request for the API: %w", err)
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := api.client.Do(request)
	if err != nil {
		// Without the URL, which is long.
		return fmt.Errorf("asking the API: %w", cmp.Or(errors.Unwrap(err), err))
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK, http.StatusCreated:
		return read(json.NewDecoder(io.LimitReader(response.Body, mostBytes)))
	case http.StatusForbidden:
		return ErrForbidden
	case http.StatusNotFound:
		return ErrNotFound
	case http.StatusConflict:
		return errChanged
	default:
		return fmt.Errorf("the API answers %s", response.Status)
	}
}

// into returns a function that reads an answer into an object.
func into(object any) func(*json.Decoder) error {
	return func(body *json.Decoder) error { return errs.Wrap(body.Decode(object), "reading the API's answer") }
}

type configMap struct {
	Metadata struct{ CreationTimestamp time.Time }
	Data     struct{ Network, Uncommit string }
}

func (object configMap) network() (network requests.Network, err error) {
	if network.UnmarshalText([]byte(object.Data.Network)) != nil {
		return "", errors.New("the ConfigMap names no network")
	}
	return network, nil
}

// Ask reads the decision once.
func (api API) Ask(ctx context.Context, patience time.Duration) (requests.Network, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var object configMap
	if err := api.get(ctx, configMaps+"/"+name, into(&object)); err != nil {
		return "", err
	}
	return object.network()
}

// Watch tells the decision, and then each new one. It returns nil when a watch that had begun ends, however that happens.
func (api API) Watch(ctx context.Context, told func(requests.Network) error) error {
	return api.watch(ctx, func(object configMap) error {
		network, err := object.network()
		if err != nil {
			return err
		}
		return told(network)
	})
}

var errUncommit = errors.New("the commit was taken back")

// AwaitUncommit watches until a rollback has taken the commit back. It returns false if the watch ends before.
func (api API) AwaitUncommit(ctx context.Context) bool {
	return errors.Is(api.watch(ctx, func(object configMap) error {
		if object.Data.Uncommit == "true" && object.Data.Network == string(requests.Flannel) {
			return errUncommit
		}
		return nil
	}), errUncommit)
}

func (api API) watch(ctx context.Context, told func(configMap) error) error {
	return api.get(ctx, configMaps+"?watch=1&fieldSelector=metadata.name%3D"+name, func(body *json.Decoder) error {
		for {
			var event struct {
				Type   string
				Object configMap
			}
			if body.Decode(&event) != nil || event.Type != "ADDED" && event.Type != "MODIFIED" {
				return nil //nolint:nilerr // the caller watches again
			}
			if err := told(event.Object); err != nil {
				return err
			}
		}
	})
}
