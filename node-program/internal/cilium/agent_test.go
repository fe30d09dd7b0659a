package cilium

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"cni-migrate/node-program/internal/nettest"
)

func TestCreateTellsASlowAgentFromOneThatIsDown(t *testing.T) {
	nettest.OnNode(t, func() {
		endpoint := Endpoint{Sandbox: "a", Waits: true}
		if err := endpoint.Create(nil); !errors.Is(err, ErrSilent) {
			t.Errorf("without an agent: %v", err)
		}
		nettest.ServeAsAgent(t, func(http.ResponseWriter, *http.Request) { select {} })
		client.Timeout = 50 * time.Millisecond
		if err := endpoint.Create(nil); !errors.Is(err, ErrNotBuilt) {
			t.Errorf("with an agent that never finishes: %v", err)
		}
	})
}
