package handover

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	bpflink "github.com/cilium/ebpf/link"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// onCommittedNode runs a test on a node with the chain that an agent with its final values makes.
func onCommittedNode(t *testing.T, test func(node testNode)) {
	onNode(t, func(node testNode) {
		nettest.Sh(t, "iptables -t nat -N CILIUM_POST_nat; iptables -t nat -A CILIUM_POST_nat -j MASQUERADE")
		nettest.Must(t, errors.Join(node.state.Decide(requests.Cilium), store.Put(node.state.Committed, "", 0o600), node.converge()))
		node.expectOn("cilium")
		test(node)
	})
}

// attachments are the two ways of an agent without the trial's values.
var attachments = map[string]func(t *testing.T, name, direction string){
	"tc": func(t *testing.T, name, direction string) {
		nettest.Attach(t, name, direction, "cil_from_container", 1)
	},
	"tcx": func(t *testing.T, name, direction string) {
		accept := asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}
		program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "cil_from_contai", Type: ebpf.SchedCLS, Instructions: accept})
		nettest.Must(t, err)
		link, err := kernel.Link(name)
		nettest.Must(t, err)
		attached, err := bpflink.AttachTCX(bpflink.TCXOptions{Interface: link.Attrs().Index, Program: program, Attach: tcx[direction]})
		if errors.Is(err, ebpf.ErrNotSupported) {
			t.Log("this kernel has no tcx, so an agent uses tc")
			nettest.Attach(t, name, direction, "cil_from_container", 1)
			return
		}
		pin := "/sys/fs/bpf/" + strings.ReplaceAll(name, ".", "-") + direction
		nettest.Must(t, errors.Join(err, os.RemoveAll(pin), attached.Pin(pin), attached.Close(), program.Close()))
		nettest.Sh(t, "tc filter del dev "+name+" "+direction+" 2>/dev/null || :")
	},
}

var tcx = map[string]ebpf.AttachType{"ingress": ebpf.AttachTCXIngress, "egress": ebpf.AttachTCXEgress}

// tcxPrograms returns their names, in the order in which they run.
func (node testNode) tcxPrograms(name, direction string) (names []string) {
	link, err := kernel.Link(name)
	nettest.Must(node.t, err)
	attached, err := bpflink.QueryPrograms(bpflink.QueryOptions{Target: link.Attrs().Index, Attach: tcx[direction]})
	if err != nil {
		return nil
	}
	for _, one := range attached.Programs {
		program, err := ebpf.NewProgramFromID(one.ID)
		nettest.Must(node.t, err)
		info, err := program.Info()
		nettest.Must(node.t, errors.Join(err, program.Close()))
		names = append(names, info.Name)
	}
	return names
}

// isBehind tells whether Cilium's program gets these packets only as a tc filter of priority 2.
func (node testNode) isBehind(name, direction string) bool {
	ofPriority := func(priority string) bool {
		return strings.Contains(nettest.Sh(node.t, "tc filter show dev "+name+" "+direction+" pref "+priority), "cil_from_cont")
	}
	return !slices.Contains(node.tcxPrograms(name, direction), "cil_from_contai") && ofPriority("2") && !ofPriority("1")
}

func (node testNode) isBypassed(name, direction string) bool {
	return strings.Contains(nettest.Sh(node.t, "tc filter show dev "+name+" "+direction), "handle 0xc1")
}

func TestAPodGoesBackFromAnAgentWithItsFinalValues(t *testing.T) {
	for name, attach := range attachments {
		t.Run(name, func(t *testing.T) {
			onCommittedNode(t, func(node testNode) {
				attach(t, lxc, "ingress")
				_, err := node.Uncommit(nothing{})
				nettest.Must(t, err)
				node.expectOn("cilium")
				if !node.isBehind(lxc, "ingress") {
					t.Fatal("Cilium's program is in front of the bypass")
				}
				nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
				node.expectOn("flannel")

				// The agent restarts.
				node.startKeeper()
				nettest.Must(t, node.state.Switching.During(func() error { attach(t, lxc, "ingress"); return nil }))
				nettest.Await(func() bool { return node.isBehind(lxc, "ingress") && node.carrier() == "flannel" })
			})
		})
	}
}

func TestAnAgentThatAttachesAgainGetsNoPacketOfFlannel(t *testing.T) {
	onCommittedNode(t, func(node testNode) {
		nettest.Sh(t, "ip link add uplink0 up type bridge")
		hooks := [][2]string{{lxc, "ingress"}, {"uplink0", "ingress"}, {"uplink0", "egress"}}
		for _, one := range hooks {
			attachments["tcx"](t, one[0], one[1])
		}
		if len(node.tcxPrograms(lxc, "ingress")) == 0 {
			t.Skip("this kernel has no tcx")
		}
		_, err := node.Uncommit(nothing{})
		nettest.Must(t, errors.Join(err, node.propose(requests.Flannel, 0, longMs), node.converge()))

		hooks = append(hooks, [2]string{"flannel.1", "ingress"})
		for _, one := range hooks {
			attachments["tcx"](t, one[0], one[1])
			if order := node.tcxPrograms(one[0], one[1]); !slices.Equal(order, []string{"cni_migrate", "cil_from_contai"}) {
				t.Fatalf("%s: the programs run in this order: %v", one, order)
			}
		}
		nettest.Must(t, errors.Join(node.converge(), node.propose(requests.Cilium, 0, longMs)))
		node.expectOn("cilium")
		for _, one := range hooks {
			if left := node.tcxPrograms(one[0], one[1]); len(left) > 0 {
				t.Fatalf("on Cilium, %s still has %v", one, left)
			}
		}
	})
}

func TestTheDevicesFollowThePodsAfterACommit(t *testing.T) {
	for name, attach := range attachments {
		t.Run(name, func(t *testing.T) {
			onCommittedNode(t, func(node testNode) {
				hooks := [][2]string{{"uplink0", "ingress"}, {"uplink0", "egress"}, {lxc, "egress"}}
				expectBypassed := func(wanted bool) {
					t.Helper()
					for _, one := range hooks {
						if isBypassed := node.isBypassed(one[0], one[1]); isBypassed != wanted || !node.isBehind(one[0], one[1]) {
							t.Fatalf("%s: bypassed is %t, or Cilium's program is not behind the bypass", one, isBypassed)
						}
					}
				}
				nettest.Sh(t, "ip link add uplink0 up type bridge; ip link add other0 up type bridge; ip route add 10.42.0.7 dev "+lxc)
				for _, one := range hooks {
					attach(t, one[0], one[1])
				}
				_, err := node.Uncommit(nothing{})
				nettest.Must(t, errors.Join(err, node.propose(requests.Flannel, 0, longMs)))
				expectBypassed(true)
				if node.isBypassed("other0", "ingress") {
					t.Fatal("an interface without a program of Cilium has a bypass")
				}

				nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
				expectBypassed(false)
				nettest.Must(t, node.propose(requests.Flannel, 0, longMs))

				node.startKeeper()
				nettest.Await(func() bool { return !strings.Contains(nettest.Sh(t, "ip route"), "10.42.0.7") })
				// The agent finds flannel's interface only now.
				nettest.Must(t, node.state.Switching.During(func() error { attach(t, "flannel.1", "ingress"); return nil }))
				nettest.Await(func() bool { return node.isBehind("flannel.1", "ingress") && node.isBypassed("flannel.1", "ingress") })
			})
		})
	}
}

func TestABypassOfTheUplinkKeepsTheTunnelOffTheWire(t *testing.T) {
	onCommittedNode(t, func(node testNode) {
		node.settings.Fence = requests.Fence{Device: "uplink0", Port: 8473}
		nettest.Sh(t, `ip link add uplink0 up type veth peer name wire0; ip link set wire0 up; ip address add 192.0.2.1/24 dev uplink0
			ip neigh add 192.0.2.2 lladdr 02:00:00:00:00:02 dev uplink0; echo 1 > /proc/sys/net/ipv6/conf/uplink0/disable_ipv6`)
		attachments["tcx"](t, "uplink0", "egress")
		_, err := node.Uncommit(nothing{})
		nettest.Must(t, errors.Join(err, node.propose(requests.Flannel, 0, longMs), node.converge()))
		sent := func() uint64 {
			link, err := kernel.Link("uplink0")
			nettest.Must(t, err)
			return link.Attrs().Statistics.TxPackets
		}
		for port, wanted := range map[string]uint64{"8473": 0, "51820": 1} {
			before := sent()
			socket, err := net.Dial("udp", "192.0.2.2:"+port)
			nettest.Must(t, err)
			_, err = socket.Write([]byte("payload"))
			nettest.Must(t, errors.Join(err, socket.Close()))
			if got := sent() - before; got != wanted {
				t.Errorf("%d packets to port %s have left, want %d", got, port, wanted)
			}
		}
	})
}

func TestTheNextTrialHasItsOwnRoutesAgain(t *testing.T) {
	onNode(t, func(node testNode) {
		routesThrough := func(device string) []requests.Route {
			return []requests.Route{{To: netip.MustParsePrefix("10.42.1.0/25"), Protocol: 197, Device: device}}
		}
		nettest.Must(t, node.state.StandBy(requests.StandBy{
			Network: requests.Flannel, Settings: node.settings,
			FlannelRoutes: routesThrough("flannel.1"), CiliumRoutes: routesThrough("lo"), TrialRoutes: routesThrough(router),
		}))
		_, err := node.GetReady(nothing{})
		t.Log(err)
		nettest.Must(t, node.propose(requests.Cilium, 0, longMs))
		node.expectOn("cilium")
	})
}

func TestCiliumMasqueradesNoPacketOfFlannelAfterACommit(t *testing.T) {
	onCommittedNode(t, func(node testNode) {
		_, err := node.Uncommit(nothing{})
		nettest.Must(t, err)
		isFirst := func() bool {
			return strings.Contains(nettest.Sh(t, "iptables -t nat -S CILIUM_POST_nat 1"), "-s 10.42.0.0/24 -d 10.42.0.0/16 ! -o cilium_+")
		}
		if !isFirst() || !strings.Contains(nettest.Sh(t, "iptables -t mangle -S PREROUTING"), "--mark 0xf00/0xf00") {
			t.Fatalf("the rules are:\n%s", nettest.Sh(t, "iptables-save"))
		}
		// The agent writes its chain again.
		node.startKeeper()
		nettest.Sh(t, "iptables -t nat -F CILIUM_POST_nat; iptables -t nat -A CILIUM_POST_nat -j MASQUERADE")
		nettest.Await(isFirst)
	})
}

func TestANodeThatMissedTheRollbackWaitsForFlannelAndKubeRouter(t *testing.T) {
	onCommittedNode(t, func(node testNode) {
		expectWaits := func(reason string) {
			t.Helper()
			if err := node.requireFormerK3s(); err == nil || !strings.Contains(err.Error(), reason) {
				t.Fatalf("got %v, want it to wait for %s", err, reason)
			}
		}
		expectWaits("flannel")
		nettest.Must(t, os.MkdirAll(filepath.Dir(containerdConfig), 0o700))
		nettest.Must(t, store.Put(containerdConfig, `conf_dir = "`+filepath.Dir(node.state.Conflist)+`"`, 0o600))
		expectWaits("kube-router")
		origin := "/var/lib/cni-migrate/origin.json"
		nettest.Must(t, errors.Join(store.Put(origin, `{"hadKubeRouter":false}`, 0o600), node.requireFormerK3s(), store.Remove(origin)))

		nettest.Sh(t, "iptables -N KUBE-ROUTER-FORWARD; iptables -A FORWARD -j KUBE-ROUTER-FORWARD")
		node.sync("A", byDefault)
		node.followRollback(context.Background())
		nettest.Must(t, errors.Join(node.state.Decide(requests.Flannel), node.converge()))
		node.expectOn("flannel")
	})
}

func TestANodeStaysOnFlannelAgainstTheConfigMap(t *testing.T) {
	onNode(t, func(node testNode) {
		nettest.Must(t, errors.Join(node.state.Decide(requests.Cilium), node.converge()))
		nettest.Fill(t, "/var/lib")
		_, err := node.Stay(nothing{})
		nettest.Must(t, errors.Join(err, node.state.Decide(requests.Cilium), node.converge()))
		node.expectOn("flannel")
	})
}
