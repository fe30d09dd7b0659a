package handover

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/nettest"
)

func TestPlaceholderLastsFromAWaitInVainUntilAPodJoins(t *testing.T) {
	onNode(t, func(node testNode) {
		var exists atomic.Bool
		methods := make(chan string, 10)
		nettest.ServeAsAgent(t, func(answer http.ResponseWriter, request *http.Request) {
			methods <- request.Method
			switch {
			case request.Method == http.MethodPut:
				exists.Store(true)
				answer.WriteHeader(http.StatusCreated)
			case !exists.Load():
				answer.WriteHeader(http.StatusNotFound)
			}
		})
		for index, pod := range []struct {
			joinErr error
			want    string
		}{
			{nil, ""},
			{cilium.ErrSilent, ""},
			{cilium.ErrNotBuilt, "GET PUT"},
			{cilium.ErrNotBuilt, "GET"},
			{cilium.ErrSilent, ""},
			{nil, "DELETE"},
			{nil, ""},
		} {
			nettest.Must(t, node.keepCompiling(pod.joinErr))
			var asked []string
			for len(methods) > 0 {
				asked = append(asked, <-methods)
			}
			if got := strings.Join(asked, " "); got != pod.want {
				t.Errorf("pod %d (%v): the agent got %q, want %q", index, pod.joinErr, got, pod.want)
			}
		}
	})
}
