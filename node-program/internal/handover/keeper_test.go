package handover

import (
	"strings"
	"testing"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

func (node testNode) awaitOn(network string) {
	nettest.Await(func() bool { return node.text(node.state.Carrier) == network && node.carrier() == network })
}

func TestTheKeeperEndsALeaseAtItsTime(t *testing.T) {
	onNode(t, func(node testNode) {
		node.startKeeper()
		endMs := node.clock.NowMs() + 2000
		nettest.Must(t, node.propose(requests.Cilium, 0, 2000))
		node.awaitOn("flannel")
		if earlyMs := endMs - node.clock.NowMs(); earlyMs > 0 {
			t.Errorf("it switched back %d ms early", earlyMs)
		}
	})
}

func TestTheKeeperFollowsTheDecisionAndPutsBackWhatOthersRemove(t *testing.T) {
	onNode(t, func(node testNode) {
		node.startKeeper()
		nettest.Sh(t, "ip link set "+lxc+" down")
		nettest.Await(func() bool { return nettest.Sh(t, "ip link show "+lxc+" up") != "" })

		nettest.Must(t, node.state.Decide(requests.Cilium))
		node.awaitOn("cilium")
		nettest.Sh(t, "ip route flush proto 197; iptables -t nat -F")
		node.awaitOn("cilium")
		nettest.Await(func() bool { return strings.Contains(nettest.Sh(t, "iptables -t nat -S"), "SNAT") })
	})
}

func TestTheKeeperFinishesASwitchThatWasCutShort(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Sh(t, "tc filter delete dev "+lxc+" ingress")
		nettest.Must(t, store.Save(node.state.Carrier, "switching"))
		node.startKeeper()
		node.awaitOn("flannel")
	})
}

func TestAKeeperThatCannotReadTheDecisionStaysRepairsAndSaysSo(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.state.Decide(requests.Cilium))
		node.startKeeper()
		node.awaitOn("cilium")
		node.makeUnreadable(node.state.Decision)
		nettest.Await(func() bool {
			return strings.Contains(node.text(node.state.Live+"/error"), " lasts open "+node.state.Decision)
		})
		nettest.Sh(t, "ip route flush proto 197")
		node.awaitOn("cilium")

		nettest.Must(t, node.state.Decide(requests.Flannel))
		node.awaitOn("flannel")
	})
}

func TestTheLastErrorOutlastsAKeeperAndIsKeptWhenItIsOver(t *testing.T) {
	node := testNode{&Node{state: store.State{Live: t.TempDir()}}, t}
	nettest.Must(t, node.readLastError().note(errNoKeeper, 1000))
	next := node.readLastError()
	for _, round := range []struct {
		err   error
		nowMs int
		want  string
	}{
		{errNoKeeper, 2000, "1000 2000 lasts this node has no keeper"},
		{nil, 3000, "1000 2000 over this node has no keeper"},
		{errNoKeeper, 4000, "4000 4000 lasts this node has no keeper"},
	} {
		nettest.Must(t, next.note(round.err, round.nowMs))
		if got := node.text(next.file); got != round.want {
			t.Errorf("got %q, want %q", got, round.want)
		}
	}
}
