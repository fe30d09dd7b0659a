// Package cilium talks to Cilium on this node: to its agent, and to its tables and programs in the kernel.
package cilium

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"cni-migrate/node-program/internal/errs"
)

const socket = "/run/cilium/cilium.sock"

// ErrSilent is the error of an agent that is down, or still starting.
var ErrSilent = errors.New("the agent does not answer")

// ErrNotBuilt is the error of an agent that took too long to make an endpoint. It then deletes that endpoint.
var ErrNotBuilt = errors.New("the agent has not built the pod's endpoint in time, and may still be compiling its programs")

var client = &http.Client{Timeout: 90 * time.Second, Transport: &http.Transport{
	DisableKeepAlives: true,
	DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	},
}}

// asSilence turns the error of a connection to the agent into ErrSilent, unless the fault is this node's.
func asSilence(err error) error {
	if errs.IsLocalFault(err) {
		return fmt.Errorf("asking Cilium's agent: %w", err)
	}
	return ErrSilent
}

func call(method, path string, body []byte) (status int, said []byte, err error) {
	request, err := http.NewRequest(method, "http://localhost/v1"+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, fmt.Errorf("making a request for Cilium's agent: %w", err)
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return 0, nil, asSilence(err)
	}
	defer response.Body.Close()
	if said, err = io.ReadAll(io.LimitReader(response.Body, 16<<20)); err != nil {
		err = asSilence(err)
	}
	return response.StatusCode, bytes.TrimSpace(said), err
}

// MTUs are those that Cilium's own plugin gives a pod.
type MTUs struct {
	Link  int `json:"deviceMTU"`
	Route int `json:"routeMTU"`
}

// ReadMTUs asks the agent, as that plugin does.
func ReadMTUs() (MTUs, error) {
	var config struct{ Status MTUs }
	_, said, err := call(http.MethodGet, "/config", nil)
	if err != nil {
		return MTUs{}, fmt.Errorf("the agent does not tell its MTU: %w", err)
	}
	if json.Unmarshal(said, &config) != nil || config.Status.Link == 0 || config.Status.Route == 0 {
		return MTUs{}, errors.New("the agent does not tell its MTU")
	}
	return config.Status, nil
}

func endpointOf(sandbox string) string {
	return "/endpoint/cni-attachment-id:" + url.PathEscape(sandbox) + ":eth0"
}

// HasEndpoint tells whether the agent has an endpoint for the sandbox. It fails with ErrSilent.
func HasEndpoint(sandbox string) (bool, error) {
	status, _, err := call(http.MethodGet, endpointOf(sandbox), nil)
	if status != http.StatusOK && status != http.StatusNotFound {
		return false, cmp.Or(err, ErrSilent)
	}
	return status == http.StatusOK, nil
}

// initIdentity is that of an endpoint whose pod the agent has not seen in the API.
const initIdentity = 5

// IsUnidentified tells whether the agent drops the sandbox's packets because it does not know its pod. It fails with ErrSilent.
func IsUnidentified(sandbox string) (bool, error) {
	var endpoint struct {
		Status struct{ Identity struct{ ID int } }
	}
	_, said, err := call(http.MethodGet, endpointOf(sandbox), nil)
	return json.Unmarshal(said, &endpoint) == nil && endpoint.Status.Identity.ID == initIdentity, err
}

// read tells whether the agent has answered with such an object. One that is down or still starting has not.
func read(path string, into any) (bool, error) {
	status, said, err := call(http.MethodGet, path, nil)
	return status == http.StatusOK && json.Unmarshal(said, into) == nil, errs.Ignore(err, ErrSilent)
}

// IsBuilt tells whether the kernel does what the agent knows. After its start, the programs of the agent before it still run.
func IsBuilt() (bool, error) {
	type endpoint struct{ Status struct{ State string } }
	var all []endpoint
	isAnswered, err := read("/endpoint", &all)
	return isAnswered && !slices.ContainsFunc(all, func(one endpoint) bool {
		return slices.Contains([]string{"restoring", "waiting-to-regenerate", "regenerating"}, one.Status.State)
	}), err
}

// IdentityAt returns the identity of an address. That is 0 until the agent knows whose the address is, and the identity's labels.
func IdentityAt(address netip.Addr) (int, error) {
	var entries []struct{ Identity int }
	isAnswered, err := read("/ip?cidr="+url.QueryEscape(netip.PrefixFrom(address, address.BitLen()).String()), &entries)
	if !isAnswered || len(entries) != 1 || entries[0].Identity == initIdentity {
		return 0, err
	}
	if isKnown, err := read(fmt.Sprint("/identity/", entries[0].Identity), &struct{}{}); !isKnown {
		return 0, err
	}
	return entries[0].Identity, nil
}

// ForgetEndpoint deletes an endpoint, and frees its address.
// An agent that is down is no failure: it forgets the endpoint when it starts and misses the interface.
func ForgetEndpoint(sandbox string) error {
	status, said, err := call(http.MethodDelete, endpointOf(sandbox), nil)
	if err != nil || status < http.StatusMultipleChoices || status == http.StatusNotFound {
		return errs.Ignore(err, ErrSilent)
	}
	return fmt.Errorf("the agent does not delete the endpoint: %d %.300s", status, said)
}

// Endpoint is a pod as the agent's API takes it.
type Endpoint struct {
	Sandbox   string `json:"container-id"`
	Netns     string `json:"container-netns-path"`
	MAC       string `json:"mac"`
	Link      string `json:"interface-name"`
	Index     int    `json:"interface-index"`
	HostMAC   string `json:"host-mac"`
	Namespace string `json:"k8s-namespace"`
	Name      string `json:"k8s-pod-name"`
	UID       string `json:"k8s-uid"`
	// Waits must be false for a pod that runs: when a build that was waited for fails, the agent sets the interface down.
	Waits bool `json:"sync-build-endpoint"`
}

// Create reserves the addresses, and makes the endpoint.
func (endpoint Endpoint) Create(addresses []netip.Addr) error {
	addressing := map[string]string{}
	for _, address := range addresses {
		if err := reserve(address, endpoint.Namespace+"/"+endpoint.Name); err != nil {
			return err
		}
		family := "ipv4"
		if address.Is6() {
			family = "ipv6"
		}
		addressing[family], addressing[family+"-pool-name"] = address.String(), "default"
	}
	body, err := json.Marshal(struct {
		Endpoint
		Inside     string            `json:"container-interface-name"`
		State      string            `json:"state"`
		Addressing map[string]string `json:"addressing"`
		Datapath   struct{}          `json:"datapath-configuration"`
	}{Endpoint: endpoint, Inside: "eth0", State: "waiting-for-identity", Addressing: addressing})
	if err != nil {
		return fmt.Errorf("encoding the endpoint: %w", err)
	}
	began := time.Now()
	status, said, err := call(http.MethodPut, "/endpoint/cilium-local:0", body)
	if status == http.StatusCreated {
		return nil
	}
	if err == nil {
		err = fmt.Errorf("the agent refuses the endpoint: %d %.300s", status, said)
	} else if endpoint.Waits && time.Since(began) >= client.Timeout {
		err = ErrNotBuilt
	}
	// The agent keeps an address that an endpoint has.
	return errors.Join(err, errs.Each(addresses, func(address netip.Addr) error {
		_, _, err := call(http.MethodDelete, fmt.Sprintf("/ipam/%s?pool=default", address), nil)
		return errs.Ignore(err, ErrSilent)
	}))
}

// reserve reserves an address, unless an earlier attempt has. If another pod has it, the agent refuses the endpoint.
func reserve(address netip.Addr, owner string) error {
	status, said, err := call(http.MethodPost, fmt.Sprintf("/ipam/%s?owner=%s&pool=default", address, url.QueryEscape(owner)), nil)
	if err != nil || status == http.StatusOK || bytes.Contains(said, []byte("already allocated")) {
		return err
	}
	return fmt.Errorf("the agent does not reserve %s: %d %.300s", address, status, said)
}
