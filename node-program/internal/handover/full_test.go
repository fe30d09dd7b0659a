package handover

import (
	"errors"
	"os"
	"testing"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
)

// onFullNode runs a test on a node that Cilium carries, once for each choice of what is full.
func onFullNode(t *testing.T, before, test func(node testNode)) {
	for name, folders := range map[string][]string{"run": {"/run"}, "disk": {"/var/lib"}, "both": {"/run", "/var/lib"}} {
		t.Run(name, func(t *testing.T) {
			onNode(t, func(node testNode) {
				nettest.Must(t, errors.Join(node.state.Decide(requests.Cilium), node.converge()))
				node.expectOn("cilium")
				before(node)
				for _, folder := range folders {
					nettest.Fill(t, folder)
				}
				test(node)
			})
		})
	}
}

func switchesBack(node testNode) {
	_, measureErr := node.Measure(requests.Measure{Network: requests.Flannel})
	nettest.Must(node.t, errors.Join(measureErr, node.propose(requests.Flannel, 0, longMs)))
	node.expectOn("flannel")
	_, renewErr := node.Renew(requests.Renew{Network: requests.Flannel, ForMs: 0})
	// The lease is over, so only the decision holds it there.
	nettest.Must(node.t, errors.Join(renewErr, node.converge()))
	node.expectOn("flannel")
}

func TestAFullNodeSwitchesBack(t *testing.T) {
	onFullNode(t, func(node testNode) { nettest.Must(node.t, node.propose(requests.Cilium, 0, longMs)) }, switchesBack)
}

func TestAFullNodeSwitchesBackThatHasHadNoLeaseSinceItsBoot(t *testing.T) {
	onFullNode(t, func(testNode) {}, switchesBack)
}

func TestAFullNodeSwitchesBackWhereWritingInPlaceNeedsSpace(t *testing.T) {
	// A file that is one hole has no block, so it stands in for a file system that copies on write.
	onFullNode(t, func(node testNode) {
		nettest.Must(node.t, errors.Join(os.Truncate(node.state.Decision, 0), os.Truncate(node.state.Decision, 7)))
	}, switchesBack)
}

func TestTheKeeperOfAFullNodeFollowsTheDecision(t *testing.T) {
	onFullNode(t, testNode.startKeeper, func(node testNode) {
		nettest.Must(node.t, node.state.Decide(requests.Flannel))
		node.awaitOn("flannel")
	})
}

func TestTheKeeperOfAFullNodeEndsALease(t *testing.T) {
	onFullNode(t, func(node testNode) {
		nettest.Must(node.t, errors.Join(node.propose(requests.Cilium, 0, 0), node.state.Decide(requests.Flannel)))
	}, func(node testNode) {
		node.expectOn("cilium")
		node.startKeeper()
		node.awaitOn("flannel")
	})
}

func TestALeaseForFlannelHoldsAgainstTheConfigMapWithAFullRun(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Fill(t, "/run")
		nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.state.Decide(requests.Cilium), node.converge()))
		node.expectOn("flannel")
	})
}
