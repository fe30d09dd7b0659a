package handover

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

const lxc = "lxc0123456789ab"

// testNode has flannel's interface and an adopted pod. It has no API and no agent, and no keeper runs yet.
type testNode struct {
	*Node
	t *testing.T
}

func onNode(t *testing.T, test func(node testNode)) {
	nettest.OnNode(t, func() {
		nettest.Sh(t, `ip link add flannel.1 up type bridge
			ip link add `+lxc+` up type veth peer name pod; tc qdisc add dev `+lxc+` clsact`)
		to, address := netip.MustParsePrefix, netip.MustParseAddr
		state := store.Under("")
		nettest.Must(t, os.MkdirAll(state.Live, 0o700))
		nettest.Must(t, state.StandBy(requests.StandBy{
			Network: requests.Flannel,
			Settings: requests.Settings{
				Families:   []requests.Family{{Router: address("10.42.0.1"), Own: to("10.42.0.0/24"), Cluster: to("10.42.0.0/16")}},
				FlannelMTU: 1450, CiliumMTU: 1450, FlannelLink: "flannel.1",
			},
			FlannelRoutes: []requests.Route{{To: to("10.42.1.0/25"), Protocol: 197, Device: "flannel.1"}},
			CiliumRoutes:  []requests.Route{{To: to("10.42.1.0/25"), Protocol: 197, Device: router}},
		}))
		node, err := Open(state, decision.Keys("/run/no-keys"))
		nettest.Must(t, err)
		nettest.Must(t, node.Boot())
		test(testNode{node, t})
	})
}

// carrier names the network that has both the route and the pod's packets in the kernel, or else what the kernel shows.
func (node testNode) carrier() string {
	shown := nettest.Sh(node.t, "ip route show proto 197; tc filter show dev "+lxc+" ingress")
	switch isBypassed := strings.Contains(shown, "handle 0xc1"); {
	case isBypassed && strings.Contains(shown, "dev flannel.1"):
		return "flannel"
	case !isBypassed && strings.Contains(shown, "dev "+router):
		return "cilium"
	}
	return shown
}

func (node testNode) text(path string) string {
	text, err := store.Text(path)
	nettest.Must(node.t, err)
	return text
}

func (node testNode) expectOn(network string) {
	node.t.Helper()
	if carrier, noted := node.carrier(), node.text(node.state.Carrier); carrier != network || noted != network {
		node.t.Fatalf("the kernel has %q, the note %q, want %s", carrier, noted, network)
	}
}

func (node testNode) propose(network requests.Network, inMs, forMs int) error {
	_, err := node.Propose(requests.Propose{Network: network, AtMs: node.clock.NowMs() + inMs, ForMs: forMs, EarlyMs: 600_000, LateMs: 600_000})
	return err
}

// makeUnreadable replaces a file with a link to itself, which even root can't read.
func (node testNode) makeUnreadable(path string) { nettest.Must(node.t, store.Link(path, path)) }

func (node testNode) startKeeper() {
	go func() { panic(errors.Join(errors.New("the keeper has ended"), node.Keep())) }()
}
