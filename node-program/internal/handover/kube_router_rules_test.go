package handover

import (
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/nettest"
)

// recorded returns a table that the other readers of kube-router's rules are tested with too, without its counters.
func recorded(t *testing.T, release string) string {
	text, err := os.ReadFile("../../../test/fixtures/netfilter/kube-router-" + release + ".rules")
	nettest.Must(t, err)
	return regexp.MustCompile(`(?m)^\[\d+:\d+\] `).ReplaceAllString(string(text), "")
}

func TestTheRulesOfEachReleaseAreUnderstoodWhateverTheirCommentsSay(t *testing.T) {
	for release, wanted := range map[string]map[string]string{
		"2.6.3":  {"10.42.0.10": "Ingress", "10.42.0.20": "", "10.42.0.99": "no chain"},
		"2.12.1": {"10.42.2.10": "Ingress", "10.42.2.3": "Ingress Egress", "10.42.2.8": "", "10.42.2.99": "no chain"},
	} {
		text := recorded(t, release)
		reworded := comment.ReplaceAllLiteralString(text, ` -m comment --comment "a \"third\" wording -j KUBE-NWPLCY-AAAAAAAAAAAAAAAA"`)
		for _, rules := range []routerRules{parseRouterRules(text), parseRouterRules(reworded)} {
			if !rules.hasStarted || !rules.hasSynced {
				t.Errorf("%s: started %t, synced %t", release, rules.hasStarted, rules.hasSynced)
			}
			for address, directions := range wanted {
				var found []string
				for _, direction := range []decision.Direction{decision.Ingress, decision.Egress} {
					if chain, isRestricted := rules.of(exposure{"", direction, netip.MustParseAddr(address)}); chain == "" {
						found = []string{"no chain"}
					} else if isRestricted {
						found = append(found, string(direction))
					}
				}
				if strings.Join(found, " ") != directions {
					t.Errorf("%s, %s: got %q, want %q", release, address, found, directions)
				}
			}
		}
	}
}

func TestWhatKubeRouterAndTheKeeperWriteBeforeASyncIsNoSync(t *testing.T) {
	rules := parseRouterRules(`-A FORWARD -j KUBE-ROUTER-FORWARD
-A KUBE-NWPLCY-TAIL -m mark --mark 0x20000/0x20000 -j ACCEPT
-A KUBE-ROUTER-FORWARD ! -i cni0 ! -o cni0 -m comment --comment cni-migrate -j RETURN`)
	if !rules.hasStarted || rules.hasSynced {
		t.Errorf("started %t, synced %t", rules.hasStarted, rules.hasSynced)
	}
}
