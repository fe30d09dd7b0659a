package faulttest

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/cilium/ebpf"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/nettest"
)

// pages has the answers of a server, by path.
type pages map[string]string

func (all pages) ServeHTTP(answer http.ResponseWriter, request *http.Request) {
	text, isKnown := all[request.URL.Path]
	if !isKnown {
		answer.WriteHeader(http.StatusNotFound)
	}
	_, _ = io.WriteString(answer, text) //nolint:errcheck // a client with a fault has left
}

// pin makes one of Cilium's tables, with one entry unless the key is nil.
func (node *node) pin(name string, keyBytes, valueBytes uint32, key, value []byte) {
	table, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Hash, KeySize: keyBytes, ValueSize: valueBytes, MaxEntries: 16})
	nettest.Must(node.t, err)
	if key != nil {
		nettest.Must(node.t, table.Put(key, value))
	}
	nettest.Must(node.t, table.Pin("/sys/fs/bpf/tc/globals/"+name))
}

// startAgent stands in for Cilium's agent, with one Service. The pod's endpoint is a file.
func (node *node) startAgent() {
	const endpoint = "/run/units/endpoint"
	node.pin("cilium_ct4_global", 14, 56, nil, nil)
	node.pin("cilium_lb4_services_v2", 12, 12, []byte{10, 43, 0, 1, 1, 187, 0, 0, 6, 0, 0, 0}, []byte{7: 1, 11: 0})
	node.pin("cilium_lb4_backends_v3", 4, 12, []byte{2, 0, 0, 0}, []byte{192, 0, 2, 1, 25, 43, 6, 11: 0})
	routes := http.NewServeMux()
	routes.Handle("/", pages{
		"/v1/config": `{"status":{"deviceMTU":1500,"routeMTU":1450}}`, "/v1/endpoint": "[]", "/v1/ipam/10.42.0.7": "",
		"/v1/ip": `[{"identity":1000}]`, "/v1/identity/1000": "{}",
	})
	routes.HandleFunc("/v1/endpoint/{id}", func(answer http.ResponseWriter, request *http.Request) {
		_, err := os.Stat(endpoint)
		switch {
		case request.Method == http.MethodPut:
			nettest.Attach(node.t, lxc, "ingress", "cil_from_container", 2)
			node.write(endpoint, "exists")
			answer.WriteHeader(http.StatusCreated)
		case err != nil:
			answer.WriteHeader(http.StatusNotFound)
		case request.Method == http.MethodDelete:
			nettest.Must(node.t, os.Remove(endpoint))
		}
	})
	nettest.ServeAsAgent(node.t, routes.ServeHTTP)
}

// startAPI stands in for the API, whose decision is Cilium, and which has a policy for the pod. Its clients have the server's own keys.
func (node *node) startAPI() {
	server := httptest.NewUnstartedServer(pages{
		"/api/v1/namespaces/kube-system/configmaps/cni-migrate-handover": `{"data":{"network":"cilium"}}`,
		"/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies":     `{"items":[{"spec":{"policyTypes":["Ingress"]}}]}`,
		"/api/v1/namespaces/shop/pods/web":                               `{"status":{"podIP":"10.42.0.7"}}`,
	})
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	own := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(own.PrivateKey)
	nettest.Must(node.t, err)
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.Certificate[0]}))
	keyText := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	for name, text := range map[string]string{
		"kubelet.kubeconfig": "server: " + server.URL, "server-ca.crt": certificate, "client-kubelet.crt": certificate,
		"client-kubelet.key": keyText, "client-k3s-controller.crt": certificate, "client-k3s-controller.key": keyText,
	} {
		node.write(string(decision.Kubelet)+"/"+name, text)
	}
}
