package lease

import (
	"testing"

	"cni-migrate/node-program/internal/requests"
)

const flannel, cilium = requests.Flannel, requests.Cilium

// On flannel by the cluster's decision, with a lease for Cilium from 100 s to 110 s.
func leased() Standing {
	return Standing{Decision: flannel, Proposal: Hold(cilium, 100_000, 10_000), AheadMs: 400}
}

func TestWanted(t *testing.T) {
	confirmed, committed, slow := leased(), leased(), leased()
	confirmed.Decision, committed.IsCommitted, slow.AheadMs = cilium, true, 60_000
	for name, c := range map[string]struct {
		standing Standing
		nowMs    int
		want     Switch
	}{
		"without a proposal, the decision at once": {Standing{Decision: cilium}, 1000, Switch{cilium, 1000, 6000}},
		"a proposal not before its moment":         {leased(), 99_000, Switch{cilium, 100_000, 103_000}},
		"a proposal that a killed request left":    {leased(), 108_299, Switch{cilium, 108_299, 113_699}},
		"back at the end, prepared ahead":          {leased(), 108_300, Switch{flannel, 110_000, 113_000}},
		"a slow node prepares 4 s ahead at most":   {slow, 105_999, Switch{cilium, 105_999, 113_999}},
		"an end that was missed keeps its limit":   {leased(), 112_000, Switch{flannel, 112_000, 113_000}},
		"an old end limits nothing":                {leased(), 200_000, Switch{flannel, 200_000, 205_400}},
		"a confirmed switch stays":                 {confirmed, 109_000, Switch{cilium, 110_000, 113_000}},
		"a committed node stays":                   {committed, 200_000, Switch{cilium, 200_000, 205_400}},
	} {
		if got := c.standing.Wanted(c.nowMs); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAccept(t *testing.T) {
	confirmed, committed := leased(), leased()
	confirmed.Decision, committed.IsCommitted = cilium, true
	refused := Switch{}
	for name, c := range map[string]struct {
		standing Standing
		to       requests.Network
		atMs     int
		want     Switch
	}{
		"Cilium, ahead":                       {Standing{}, cilium, 111_000, Switch{cilium, 111_000, 114_000}},
		"Cilium, too far ahead":               {Standing{}, cilium, 111_001, refused},
		"Cilium, late":                        {Standing{}, cilium, 102_001, Switch{cilium, 102_001, 105_001}},
		"Cilium, too late":                    {Standing{}, cilium, 102_000, refused},
		"flannel, however late":               {Standing{}, flannel, 1, Switch{flannel, 1, 108_000}},
		"flannel, too far ahead, is now":      {Standing{}, flannel, 111_001, Switch{flannel, 105_000, 108_000}},
		"flannel, without a moment, is now":   {Standing{}, flannel, 0, Switch{flannel, 105_000, 108_000}},
		"flannel does not prolong a lease":    {leased(), flannel, 111_000, Switch{flannel, 110_000, 113_000}},
		"flannel waits once it was confirmed": {confirmed, flannel, 111_000, Switch{flannel, 111_000, 114_000}},
		"flannel after the commit":            {committed, flannel, 0, refused},
	} {
		got, err := c.standing.Accept(requests.Propose{Network: c.to, AtMs: c.atMs, EarlyMs: 6000, LateMs: 3000}, 105_000)
		if got != c.want || (err != nil) != (c.want == refused) {
			t.Errorf("%s: %+v, %v, want %+v", name, got, err, c.want)
		}
	}
}
