package kernel

import (
	"errors"
	"os"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
)

func TestAnInterruptedDumpIsRepeated(t *testing.T) {
	for interruptions, want := range map[int]error{35: nil, 1000: netlink.ErrDumpInterrupted} {
		_, err := Whole(func() (int, error) {
			if interruptions--; interruptions >= 0 {
				return 0, netlink.ErrDumpInterrupted
			}
			return 1, nil
		})
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestAnInterfaceThatHasGoneIsNoFailure(t *testing.T) {
	nettest.Enter(t)
	nettest.Sh(t, "ip link add one type veth peer name two")
	link, err := Link("one")
	nettest.Must(t, errors.Join(err, AddQueue(link)))
	nettest.Sh(t, "ip link delete two")

	byName, nameErr := FindLink("one")
	byIndex, indexErr := FindLinkAt(link.Attrs().Index)
	filters, filtersErr := Filters(link, netlink.HANDLE_MIN_INGRESS)
	addresses, addressesErr := Addresses(link, netlink.FAMILY_ALL)
	filter := Filter{Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL}
	nettest.Must(t, errors.Join(nameErr, indexErr, filtersErr, addressesErr, filter.Remove(link), RemoveQueue(link), DeleteLink(link),
		UnlessGone("one", SetUp(link)), Sysctl{Key: RPFilter("one"), Value: "0"}.Set()))
	if byName != nil || byIndex != nil || len(filters)+len(addresses) > 0 {
		t.Errorf("found %v, %v, %v, %v", byName, byIndex, filters, addresses)
	}
	if err := UnlessGone("lo", unix.EIO); !errors.Is(err, unix.EIO) {
		t.Errorf("lo is there, and the error is %v", err)
	}
}

// The kernel answers for a family that it never had as it does for IPv6 when that is switched off.
func TestAFamilyThatTheKernelLacksHasNothing(t *testing.T) {
	nettest.Enter(t)
	if _, err := netlink.RuleList(unix.AF_X25); err == nil {
		t.Fatal("the kernel does not refuse it")
	}
	rules, rulesErr := Rules(unix.AF_X25)
	routes, routesErr := Routes(unix.AF_X25, 198)
	if err := errors.Join(rulesErr, routesErr); err != nil || len(rules)+len(routes) > 0 {
		t.Errorf("found %v, %v, %v", rules, routes, err)
	}
}

func TestAPodThatHasEndedHasNoNamespace(t *testing.T) {
	unmounted := t.TempDir() + "/netns"
	nettest.Must(t, os.WriteFile(unmounted, nil, 0o600))
	for _, path := range []string{unmounted, unmounted + "-removed", "/proc/0/ns/net"} {
		if _, err := OpenNetns(path); !errors.Is(err, ErrNoNetns) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
