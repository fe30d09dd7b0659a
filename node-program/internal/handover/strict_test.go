package handover

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// addChains makes the chains of kube-router and flannel, each with a rule.
const addChains = `for chain in KUBE-ROUTER-INPUT KUBE-ROUTER-OUTPUT KUBE-ROUTER-FORWARD FLANNEL-FWD; do
		iptables -N $chain || iptables -F $chain; iptables -A $chain -s 10.42.0.7 -j ACCEPT
	done
	iptables -A FORWARD -j REJECT
	iptables -t nat -N FLANNEL-POSTRTG || iptables -t nat -F FLANNEL-POSTRTG; iptables -t nat -A FLANNEL-POSTRTG -j MASQUERADE`

// shape tells whether the pod is on the bridge, and how many of those chains, and FORWARD, begin with our rule.
func (node testNode) shape() string {
	first := nettest.Sh(node.t, `iptables-save | grep -E '^-A (KUBE-ROUTER|FLANNEL|FORWARD)' | awk '!seen[$2]++'`)
	port := nettest.Sh(node.t, "ip -d link show "+lxc)
	return fmt.Sprint(strings.Contains(port, "master cni0") && strings.Contains(port, "hairpin on"), " ", strings.Count(first, "cni-migrate"))
}

const asOnFlannel, asAfterCommit = "true 0", "false 6"

func (node testNode) awaitShape(wanted string) {
	nettest.Await(func() bool { return node.shape() == wanted })
}

func TestTheTrialIsStrictFromTheSwitchToTheSwitchBack(t *testing.T) {
	for _, backend := range []string{"nft", "legacy"} {
		t.Run(backend, func(t *testing.T) {
			onNode(t, func(node testNode) {
				nettest.Sh(t, `for name in iptables iptables-save; do ln -s /usr/sbin/xtables-`+backend+`-multi /usr/local/sbin/$name; done`)
				nettest.Sh(t, addChains)
				node.startKeeper()
				nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
				node.awaitShape(asAfterCommit)

				// K3s restarts.
				nettest.Sh(t, "iptables -t nat -F FLANNEL-POSTRTG; iptables -t nat -A FLANNEL-POSTRTG -j MASQUERADE")
				node.awaitShape(asAfterCommit)
				if count := strings.Count(nettest.Sh(t, "iptables-save"), `cni-migrate -j RETURN`); count != 5 {
					t.Errorf("there are %d of our rules", count)
				}

				// A sync of kube-router loses one.
				nettest.Sh(t, "iptables -D FORWARD 2")
				nettest.Await(func() bool { return strings.Count(nettest.Sh(t, "iptables -S FORWARD"), "cni-migrate -j ACCEPT") == 3 })

				nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
				if shape := node.shape(); !strings.HasPrefix(shape, "true") {
					t.Fatal("the pod is on flannel without its bridge")
				}
				node.awaitShape(asOnFlannel)
			})
		})
	}
}

func TestATrialOfAnEarlierReleaseStaysAsItIsUntilItsNextSwitch(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Sh(t, addChains)
		nettest.Must(t, errors.Join(store.Remove(node.state.Strict), node.state.Decide(requests.Cilium), node.converge()))
		expect := func(wanted string) {
			t.Helper()
			_, _, err := node.repair(true)
			if shape := node.shape(); err != nil || shape != wanted {
				t.Fatalf("got %q and %v, want %q", shape, err, wanted)
			}
		}
		expect(asOnFlannel)

		// A node joins: the others get its routes, and are told to switch again.
		nettest.Must(t, node.state.StandBy(requests.StandBy{Network: requests.Flannel, Settings: node.settings}))
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		expect(asOnFlannel)

		nettest.Must(t, errors.Join(node.propose(requests.Flannel, 0, longMs), node.propose(requests.Cilium, 0, longMs)))
		expect(asAfterCommit)
	})
}

func TestTheSwitchBackMakesABridgeThatIsGone(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		nettest.Sh(t, "ip link delete cni0")
		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.expectOn("flannel")
		nettest.Sh(t, "ip link show "+lxc+" | grep 'master cni0'")
	})
}

func TestAPodThatCannotJoinTheBridgeKeepsCiliumsPolicies(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		// A bridge can't be the port of another.
		const other = "lxcffffffffffff"
		nettest.Sh(t, "ip link add "+other+" type bridge; tc qdisc add dev "+other+" clsact")
		if err := node.propose(requests.Flannel, 0, longMs); err == nil || !strings.Contains(err.Error(), other) {
			t.Errorf("got %v", err)
		}
		if filters := nettest.Sh(t, "tc filter show dev "+other+" ingress"); filters != "" || node.carrier() != "flannel" {
			t.Errorf("it has %q, and the other pod is on %s", filters, node.carrier())
		}
	})
}

func TestASwitchBackDoesNotOverflowTheSocketOfAK3sThatReadsNothing(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		nettest.Sh(t, `for at in $(seq 100 210); do
				echo link add lxc000000000$at up type veth peer name pod$at
			done | ip -batch -
			mount -t tmpfs none /sys/fs/cgroup; mkdir -p /sys/fs/cgroup/system.slice/k3s.service
			echo 1 > /sys/fs/cgroup/system.slice/k3s.service/cgroup.procs`)
		// The kernel announces the state of new interfaces up to seconds later, a hundred at once. These alone would fill the socket.
		nettest.Await(func() bool {
			return !strings.Contains(nettest.Sh(t, "cat /sys/class/net/lxc000000000*/operstate"), "unknown")
		})
		socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
		nettest.Must(t, errors.Join(err, unix.Bind(socket, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK})))
		defer unix.Close(socket)

		nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
		node.expectOn("flannel")
		for err == nil {
			_, err = unix.Read(socket, make([]byte, 1))
		}
		if ports := nettest.Sh(t, "ls /sys/class/net/cni0/brif | wc -l"); !errors.Is(err, unix.EAGAIN) || ports != "112\n" {
			t.Errorf("the socket says %v, and the bridge has %s ports", err, ports)
		}
	})
}
