package decision

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

type fakeNode struct {
	Metadata struct {
		Name, UID, ResourceVersion, CreationTimestamp string
		Labels, Annotations                           map[string]*string
	}
	Spec struct{ Taints []map[string]string }
}

// fakeAPI has the decision, which is of noon, and nodes. It refuses a patch of a node that has changed, as the real one does.
type fakeAPI struct {
	sync.Mutex
	network         string
	nodes           map[string]*fakeNode
	events          []string
	version         int
	watches, others int
	// Changes a node just before the next patch arrives.
	beforePatch func(*fakeNode)
	keys        Keys
}

func (api *fakeAPI) put(node *fakeNode) {
	api.version++
	node.Metadata.ResourceVersion = strconv.Itoa(api.version)
	api.nodes[node.Metadata.Name] = node
}

func (api *fakeAPI) add(name, at string, labels ...string) {
	api.Lock()
	defer api.Unlock()
	node := &fakeNode{}
	node.Metadata.Name, node.Metadata.UID, node.Metadata.CreationTimestamp = name, "uid-"+name, "2026-01-01T"+at+":00Z"
	node.Metadata.Labels, node.Metadata.Annotations = map[string]*string{}, map[string]*string{}
	for _, label := range labels {
		node.Metadata.Labels[label] = new("any")
	}
	node.Spec.Taints = []map[string]string{{"key": "not-ready", "effect": "NoExecute", "timeAdded": "then"}}
	api.put(node)
}

func (api *fakeAPI) selected(selector string) (items []*fakeNode) {
	for _, name := range slices.Sorted(maps.Keys(api.nodes)) {
		if !slices.ContainsFunc(strings.Split(selector, ","), func(term string) bool {
			key, mustLack := strings.CutPrefix(term, "!")
			return (api.nodes[name].Metadata.Labels[key] != nil) == mustLack
		}) {
			items = append(items, api.nodes[name])
		}
	}
	return items
}

func (api *fakeAPI) watch(response http.ResponseWriter, request *http.Request) {
	api.Lock()
	api.watches++
	api.Unlock()
	for sent := map[string]bool{}; request.Context().Err() == nil; time.Sleep(time.Millisecond) {
		api.Lock()
		for _, node := range api.selected(request.FormValue("labelSelector")) {
			if !sent[node.Metadata.ResourceVersion] {
				sent[node.Metadata.ResourceVersion] = json.NewEncoder(response).Encode(map[string]any{"type": "ADDED", "object": node}) == nil
			}
		}
		api.Unlock()
		response.(http.Flusher).Flush()
	}
}

func (api *fakeAPI) patch(request *http.Request) (status int) {
	var patch fakeNode
	node := api.nodes[filepath.Base(request.URL.Path)]
	if request.Header.Get("Content-Type") != "application/merge-patch+json" || json.NewDecoder(request.Body).Decode(&patch) != nil {
		return http.StatusBadRequest
	}
	if api.beforePatch != nil {
		api.beforePatch(node)
		api.beforePatch = nil
		api.put(node)
	}
	if patch.Metadata.ResourceVersion != node.Metadata.ResourceVersion {
		return http.StatusConflict
	}
	maps.Copy(node.Metadata.Labels, patch.Metadata.Labels)
	maps.Copy(node.Metadata.Annotations, patch.Metadata.Annotations)
	node.Spec = patch.Spec
	api.put(node)
	return http.StatusOK
}

func (api *fakeAPI) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	if request.FormValue("watch") != "" {
		api.watch(response, request)
		return
	}
	api.Lock()
	defer api.Unlock()
	api.others++
	status, answer := http.StatusOK, map[string]any{}
	switch request.Method + " " + request.URL.Path {
	case "GET " + configMaps + "/" + name:
		answer["metadata"], answer["data"] = map[string]any{"creationTimestamp": "2026-01-01T12:00:00Z"}, map[string]any{"network": api.network}
	case "GET " + nodes:
		answer["items"] = api.selected(request.FormValue("labelSelector"))
	case "POST /api/v1/namespaces/default/events":
		var event struct {
			Type, Reason, Message string
			InvolvedObject        struct{ UID string }
		}
		if status = http.StatusCreated; json.NewDecoder(request.Body).Decode(&event) != nil {
			status = http.StatusBadRequest
		}
		api.events = append(api.events, fmt.Sprintln(event.Type, event.Reason, event.InvolvedObject.UID, event.Message))
	default:
		status = api.patch(request)
	}
	response.WriteHeader(status)
	json.NewEncoder(response).Encode(answer) //nolint:errcheck // a client that has gone is no fault of the test
}

func startAPI(t *testing.T) *fakeAPI {
	api := &fakeAPI{network: "cilium", nodes: map[string]*fakeNode{}, keys: Keys(t.TempDir())}
	server := httptest.NewUnstartedServer(api)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for file, text := range map[string][]byte{
		"kubelet.kubeconfig": []byte("server: " + server.URL), "server-ca.crt": certificate,
		"admin.crt": certificate, "admin.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(string(api.keys), file), text, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	api.add("s1", "09:00", admitted)
	return api
}

// keep starts the keeper of a server, and returns what stops it.
func (api *fakeAPI) keep(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- api.keys.KeepJoinersEmpty(ctx, filepath.Join(string(api.keys), "admin")) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// until ends with the test's own time limit.
func (api *fakeAPI) until(isSo func() bool) {
	for isOver := false; !isOver; time.Sleep(time.Millisecond) {
		api.Lock()
		isOver = isSo()
		api.Unlock()
	}
}

func (api *fakeAPI) expect(t *testing.T, name, taints string, events int) {
	t.Helper()
	api.Lock()
	defer api.Unlock()
	if got := fmt.Sprint(api.nodes[name].Spec.Taints); got != "["+taints+"]" || len(api.events) != events {
		t.Errorf("%s has the taints %s, after the events %q", name, got, api.events)
	}
}

const (
	theirs = "map[effect:NoExecute key:not-ready timeAdded:then]"
	ours   = "map[effect:NoSchedule key:" + joined + "]"
)

func TestThreeServersTaintAJoinerOnce(t *testing.T) {
	api := startAPI(t)
	api.add("lost-its-label", "09:00")
	api.add("brought-along", "13:00", admitted)
	stops := []func(){api.keep(t), api.keep(t), api.keep(t)}
	api.until(func() bool { return api.watches == 3 })
	api.add("joiner", "14:00")
	api.until(func() bool { return len(api.events) > 0 })
	for _, stop := range stops {
		stop()
	}
	api.expect(t, "joiner", theirs+" "+ours, 1)
	for _, name := range []string{"s1", "lost-its-label", "brought-along"} {
		api.expect(t, name, theirs, 1)
	}
	if event := api.events[0]; !strings.HasPrefix(event, "Warning JoinedDuringMove uid-joiner ") || !strings.Contains(event, "migrate resume") {
		t.Error(event)
	}
}

func TestATaintThatAnotherRemovesMeanwhileStaysAway(t *testing.T) {
	api := startAPI(t)
	api.add("joiner", "14:00")
	api.beforePatch = func(node *fakeNode) { node.Spec.Taints = nil }
	api.keep(t)
	api.until(func() bool { return len(api.events) > 0 })
	api.expect(t, "joiner", ours, 1)
}

func TestTheOwnerMayRemoveTheTaint(t *testing.T) {
	api := startAPI(t)
	api.add("freed", "13:00", joined)
	api.add("later", "14:00")
	api.keep(t)
	api.until(func() bool { return len(api.events) > 0 })
	api.expect(t, "freed", theirs, 1)
}

func TestASwitchBackRemovesAllMarks(t *testing.T) {
	api := startAPI(t)
	api.add("joiner", "14:00")
	stop := api.keep(t)
	api.until(func() bool { return len(api.events) > 0 })
	stop()
	api.until(func() bool { api.network = "flannel"; return true })
	api.keep(t)
	metadata := &api.nodes["joiner"].Metadata
	api.until(func() bool { return metadata.Labels[joined] == nil && metadata.Annotations[joined] == nil })
	api.expect(t, "joiner", theirs, 1)
}

func TestAnAgentAsksNothing(t *testing.T) {
	api := startAPI(t)
	if err := api.keys.KeepJoinersEmpty(context.Background(), filepath.Join(string(api.keys), "none")); !errors.Is(err, ErrNoAdmin) || api.others > 0 {
		t.Error(err, api.others)
	}
}
