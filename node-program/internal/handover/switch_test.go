package handover

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

const longMs = 600_000

func TestASwitchWaitsForItsMomentAndGoesThereAndBack(t *testing.T) {
	onNode(t, func(node testNode) {
		node.expectOn("flannel")
		atMs := node.clock.NowMs() + 300
		nettest.Must(t, node.propose(requests.Cilium, 300, longMs))
		if earlyMs := atMs - node.clock.NowMs(); earlyMs > 0 {
			t.Errorf("it switched %d ms early", earlyMs)
		}
		node.expectOn("cilium")
		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.expectOn("flannel")
		if _, err := node.Renew(requests.Renew{Network: requests.Cilium, ForMs: longMs}); err == nil {
			t.Error("it renewed the lease of a network that it has left")
		}
	})
}

func TestOnlyTheSwitchBackDoesWithoutFilesThatCannotBeRead(t *testing.T) {
	onNode(t, func(node testNode) {
		node.makeUnreadable(node.state.Decision)
		if err := node.propose(requests.Cilium, 0, longMs); !errors.Is(err, unix.ELOOP) {
			t.Errorf("got %v", err)
		}
		node.expectOn("flannel")

		nettest.Must(t, node.state.Decide(requests.Cilium))
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		for _, file := range []string{node.state.Decision, node.state.Proposal, node.state.Ahead, node.state.Carrier, node.state.Tried} {
			node.makeUnreadable(file)
		}
		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.expectOn("flannel")
	})
}

func TestANodeThatMayBeCommittedDoesNotGoBack(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.propose(requests.Cilium, 0, 0))
		node.makeUnreadable(node.state.Committed)
		for _, err := range []error{node.propose(requests.Flannel, 0, longMs), node.converge()} {
			if !errors.Is(err, unix.ELOOP) {
				t.Errorf("got %v", err)
			}
		}
		node.expectOn("cilium")
	})
}

func TestTheSwitchBackNeedsNoInterfaceOfFlannel(t *testing.T) {
	onNode(t, func(node testNode) {
		for _, loss := range []string{"ip link set flannel.1 down", "ip link delete flannel.1"} {
			nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
			nettest.Sh(t, loss)
			nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		}
		nettest.Sh(t, "ip link add flannel.1 up type bridge")
		nettest.Must(t, node.converge())
		node.expectOn("flannel")
	})
}

func TestASwitchBackWithoutItsRoutesIsNoSuccess(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		node.makeUnreadable(node.state.Folder + "/routes-flannel")
		if err := node.propose(requests.Flannel, 0, longMs); !errors.Is(err, unix.ELOOP) {
			t.Errorf("got %v", err)
		}
	})
}

func TestAShieldThatStaysIsLoweredLater(t *testing.T) {
	onNode(t, func(node testNode) {
		const busy = "/usr/local/sbin/iptables"
		nettest.Sh(t, "iptables -t mangle -I PREROUTING -p tcp ! --syn -m conntrack --ctstate NEW,INVALID -m comment --comment cni-migrate -j DROP")
		nettest.Must(t, errors.Join(store.Save(node.state.Live+"/shielded"), os.WriteFile(busy, []byte("#!/bin/sh\nexit 4\n"), 0o700)))
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		if err := node.converge(); err == nil {
			t.Error("the shield is up, and nothing says so")
		}
		nettest.Must(t, errors.Join(os.Remove(busy), node.converge()))
		if rules := nettest.Sh(t, "iptables -t mangle -S"); strings.Contains(rules, "DROP") {
			t.Error(rules)
		}
	})
}
