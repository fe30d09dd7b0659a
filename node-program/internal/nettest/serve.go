package nettest

import (
	"net"
	"net/http"
	"os"
	"testing"
)

// Serve answers requests until the process ends. Call it only within OnNode.
func Serve(t *testing.T, network, address string, handler http.Handler) {
	t.Helper()
	listener, err := net.Listen(network, address)
	Must(t, err)
	go func() { panic(http.Serve(listener, handler)) }()
}

// ServeAsAgent does that on the socket of Cilium's agent.
func ServeAsAgent(t *testing.T, handler http.HandlerFunc) {
	t.Helper()
	Must(t, os.MkdirAll("/run/cilium", 0o700))
	Serve(t, "unix", "/run/cilium/cilium.sock", handler)
}
