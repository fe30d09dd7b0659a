package host

import (
	"os"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/nettest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, got, wanted string) {
	t.Helper()
	if got != wanted {
		t.Errorf("got:\n%s\nwanted:\n%s", got, wanted)
	}
}

// Each is `LINK DIRECTION PROGRAM`.
func attach(t *testing.T, priority uint16, filters ...string) {
	program, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}})
	must(t, err)
	for at, one := range filters {
		words := strings.Fields(one)
		link, err := kernel.Link(words[0])
		must(t, err)
		must(t, kernel.AddQueue(link))
		parent := map[string]uint32{"ingress": netlink.HANDLE_MIN_INGRESS, "egress": netlink.HANDLE_MIN_EGRESS}[words[1]]
		place := netlink.FilterAttrs{LinkIndex: link.Attrs().Index, Parent: parent, Handle: 1, Priority: priority + uint16(at), Protocol: unix.ETH_P_ALL}
		must(t, netlink.FilterAdd(&netlink.BpfFilter{FilterAttrs: place, Fd: program.FD(), Name: words[2], DirectAction: true}))
	}
	must(t, program.Close())
}

func attached(t *testing.T) string {
	return nettest.Sh(t, `for link in eth0 eth1; do for direction in ingress egress; do
		tc filter show dev $link $direction | sed -n "s/.* handle 0x1 \([^ ]*\).*/$link $direction \1/p"; done; done`)
}

func onNode(t *testing.T, script string) {
	nettest.Enter(t)
	t.Chdir(t.TempDir())
	nettest.Sh(t, "ip link add eth0 up type veth peer name eth1; ip link set eth1 up\n"+script)
}

func TestAGuardRemovesOnlyCiliumsNewFilters(t *testing.T) {
	onNode(t, "touch holds-agent")
	attach(t, 1, "eth0 ingress bpf_overlay.o:[from-overlay]")
	must(t, Save())
	attach(t, 2, "eth0 ingress cil_from_netdev-eth0", "eth0 ingress theirs.o:[main]", "eth1 egress cil_to_netdev-eth1")
	must(t, Restore())
	expect(t, attached(t), "eth0 ingress bpf_overlay.o:[from-overlay]\neth0 ingress theirs.o:[main]\n")
	must(t, removeFromLinks())
	expect(t, attached(t), "eth0 ingress theirs.o:[main]\n")
}

func TestOnlyDevicesOnWhichCiliumServesServicesLoseTheirFilters(t *testing.T) {
	onNode(t, "")
	if _, err := os.Stat(pinned); err == nil {
		t.Skip("this machine runs Cilium")
	}
	attach(t, 1, "eth0 ingress cil_from_netdev-eth0", "eth0 egress cil_to_netdev-eth0", "eth0 egress theirs.o", "eth1 ingress cil_from_netdev-eth1")
	_, err := Node{}.FreeDevices(nothing{})
	must(t, err)
	expect(t, attached(t), "eth0 egress theirs.o\neth1 ingress cil_from_netdev-eth1\n")
}

func TestRoutesComeBackWholeOnAnInterfaceThatWasMadeAnew(t *testing.T) {
	const made = "ip link add up0 type veth peer name up1; ip link set up0 addrgenmode none; ip link set up1 addrgenmode none; ip link set up1 up\n"
	onNode(t, made+`ip link set up0 up
		ip address add 192.0.2.10/24 dev up0; ip address add 2001:db8::10/64 dev up0 nodad
		ip route add 198.51.100.1 dev up0
		ip route add default via 198.51.100.1 proto dhcp metric 7 mtu 1400 src 192.0.2.10
		ip route add 10.1.0.0/16 table 1000 nexthop via 192.0.2.1 weight 2 nexthop via 192.0.2.2
		ip route add 10.2.0.0/16 via 203.0.113.1 dev up0 onlink
		ip route add 10.3.0.0/16 via inet6 2001:db8::1 dev up0
		ip route add blackhole 10.4.0.0/16
		ip -6 route add default via 2001:db8::1 pref high`)
	const show = `ip route show table all | grep -v 'table local\|fe80::/64\|ff00::' | sed 's/ linkdown//' | sort`
	before := nettest.Sh(t, show)
	must(t, Save())
	nettest.Sh(t, "ip link delete up0; ip route delete blackhole 10.4.0.0/16\n"+made)
	must(t, Restore())
	expect(t, nettest.Sh(t, show), before)
}
