package handover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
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
var attachments = map[string]func(t *testing.T){
	"tc": func(t *testing.T) { nettest.Attach(t, lxc, "ingress", "cil_from_container", 1) },
	"tcx": func(t *testing.T) {
		accept := asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}
		program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "cil_from_contai", Type: ebpf.SchedCLS, Instructions: accept})
		nettest.Must(t, err)
		link, err := kernel.Link(lxc)
		nettest.Must(t, err)
		attached, err := bpflink.AttachTCX(bpflink.TCXOptions{Interface: link.Attrs().Index, Program: program, Attach: ebpf.AttachTCXIngress})
		if errors.Is(err, ebpf.ErrNotSupported) {
			t.Log("this kernel has no tcx, so an agent uses tc")
			nettest.Attach(t, lxc, "ingress", "cil_from_container", 1)
			return
		}
		nettest.Must(t, errors.Join(err, os.RemoveAll("/sys/fs/bpf/link"), attached.Pin("/sys/fs/bpf/link"), attached.Close(), program.Close()))
		nettest.Sh(t, "tc filter del dev "+lxc+" ingress")
	},
}

// isBehind tells whether Cilium's program gets the pod's packets only as a tc filter of priority 2.
func (node testNode) isBehind() bool {
	link, err := kernel.Link(lxc)
	nettest.Must(node.t, err)
	attached, err := bpflink.QueryPrograms(bpflink.QueryOptions{Target: link.Attrs().Index, Attach: ebpf.AttachTCXIngress})
	ofPriority := func(priority string) bool {
		return strings.Contains(nettest.Sh(node.t, "tc filter show dev "+lxc+" ingress pref "+priority), "cil_from_cont")
	}
	return (err != nil || len(attached.Programs) == 0) && ofPriority("2") && !ofPriority("1")
}

func TestAPodGoesBackFromAnAgentWithItsFinalValues(t *testing.T) {
	for name, attach := range attachments {
		t.Run(name, func(t *testing.T) {
			onCommittedNode(t, func(node testNode) {
				attach(t)
				_, err := node.Uncommit(nothing{})
				nettest.Must(t, err)
				node.expectOn("cilium")
				if !node.isBehind() {
					t.Fatal("Cilium's program is in front of the bypass")
				}
				nettest.Must(t, node.propose(requests.Flannel, 0, longMs))
				node.expectOn("flannel")

				// The agent restarts.
				node.startKeeper()
				nettest.Must(t, node.state.Switching.During(func() error { attach(t); return nil }))
				nettest.Await(func() bool { return node.isBehind() && node.carrier() == "flannel" })
			})
		})
	}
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
