package store

import (
	"net/netip"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/lease"
	"cni-migrate/node-program/internal/requests"
)

// The texts are those that the releases in shell wrote.

func TestSettings(t *testing.T) {
	const first = "10.42.1.1 10.42.1.0/24 1450 10.42.0.0/16\n"
	for stored, want := range map[string]string{
		first:                                 first + "flannel.1 1450",
		first + "- 1500\n":                    "",
		first + "flannel-wg 1355 eth0 8473\n": "",
		first + "flannel.1 1450\nfd00:42::1 fd00:42::/64 fd00:42::/56\n": "",
	} {
		if want == "" {
			want = strings.TrimSpace(stored)
		}
		settings, err := parseSettings(stored)
		if got := settingsText(settings); err != nil || got != want {
			t.Errorf("%q: %q, %v", stored, got, err)
		}
	}
	if settings, err := parseSettings(first + "- 1500\n"); err != nil || settings.FlannelLink != "" || settings.CiliumMTU != 1500 || settings.FlannelMTU != 1450 {
		t.Errorf("host-gw: %+v", settings)
	}
	for _, broken := range []string{"", "10.42.1.1 10.42.1.0/24", first + "flannel.1", first + "flannel.1 1450 eth0"} {
		if _, err := parseSettings(broken); err == nil {
			t.Errorf("took %q", broken)
		}
	}
}

func TestRoutes(t *testing.T) {
	const stored = `route replace 10.42.1.0/25 proto 197 dev cni0 src 10.42.1.1
route replace 10.42.0.128/25 proto 197 via 10.42.0.0 dev flannel.1 onlink
route replace fd00:42::/65 proto 197 dev cilium_host src fd00:42::1 mtu 1450
route replace 10.42.2.0/25 proto 197 via 192.168.1.12
route replace 10.42.0.1 proto 197 table 197 dev cilium_host`
	routes, err := parseRoutes(stored + "\n")
	if got := routesText(routes); err != nil || got != strings.Replace(stored, "0.1 proto", "0.1/32 proto", 1) {
		t.Fatalf("%s, %v", got, err)
	}
	want := requests.Route{To: netip.MustParsePrefix("10.42.0.128/25"), Protocol: 197, Via: netip.MustParseAddr("10.42.0.0"), Device: "flannel.1", IsOnLink: true}
	if routes[1] != want {
		t.Errorf("%+v", routes[1])
	}
	if _, err := parseRoutes("route replace 10.42.1.0/25 metric 5"); err == nil {
		t.Error("took a word that it would not apply")
	}
}

func TestProposal(t *testing.T) {
	for stored, want := range map[string]lease.Proposal{
		"":                        {},
		"cilium 9000":             {Network: requests.Cilium, UntilMs: 9000, LatestMs: 12_000},
		"flannel 9000\n100 13100": {Network: requests.Flannel, FromMs: 100, UntilMs: 9000, LatestMs: 13_100},
	} {
		if got := parseProposal(stored); got != want {
			t.Errorf("%q: %+v", stored, got)
		}
	}
}
