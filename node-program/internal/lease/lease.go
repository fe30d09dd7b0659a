// Package lease says which network must carry a node, and when. Pure: all times are uptimes that are passed in.
// src/moves/in-place/README.md#time gives the reasons for the limits.
package lease

import (
	"errors"

	"cni-migrate/node-program/internal/requests"
)

const longestMs = 13_000

// Proposal overrules the cluster's decision for a while.
type Proposal struct {
	Network         requests.Network
	FromMs, UntilMs int
	// LatestMs ends the handover of connections in the switch back.
	LatestMs int
}

// Hold returns a lease. The switch back gets what is left of the longest one.
func Hold(network requests.Network, fromMs, forMs int) Proposal {
	return Proposal{Network: network, FromMs: fromMs, UntilMs: fromMs + forMs, LatestMs: fromMs + max(forMs, longestMs)}
}

// Standing is what a node has been told.
type Standing struct {
	Decision    requests.Network
	IsCommitted bool
	// Proposal is the last one since the boot, or zero.
	Proposal Proposal
	// AheadMs is how long before a switch the node must begin.
	AheadMs int
}

// Switch is what a node must do.
type Switch struct {
	To requests.Network
	// AtMs is the moment. Connections that are not handed over by ByMs are given up.
	AtMs, ByMs int
}

// IsLeased tells whether the proposal holds.
func (standing Standing) IsLeased(nowMs int) bool { return nowMs < standing.Proposal.UntilMs }

// TurnMs returns when the keeper begins to prepare the switch back.
func (standing Standing) TurnMs() int {
	return standing.Proposal.UntilMs - 1500 - min(standing.AheadMs/2, 2500)
}

// Wanted returns the switch that a node on another network must make.
func (standing Standing) Wanted(nowMs int) Switch {
	proposal := standing.Proposal
	wanted := Switch{To: standing.Decision, AtMs: nowMs, ByMs: nowMs + 5000 + min(standing.AheadMs, 3000)}
	switch {
	case standing.IsCommitted:
		wanted.To = requests.Cilium
	case !standing.IsLeased(nowMs):
		// It has run out just now, unseen.
		if proposal.LatestMs > max(0, nowMs-5000) {
			wanted.ByMs = min(wanted.ByMs, proposal.LatestMs)
		}
	case nowMs >= standing.TurnMs():
		// A lease ends at the same moment on all nodes, but their keepers wake at different moments.
		wanted.AtMs, wanted.ByMs = proposal.UntilMs, proposal.LatestMs
	case proposal.FromMs > nowMs:
		wanted = Switch{To: proposal.Network, AtMs: proposal.FromMs, ByMs: proposal.FromMs + 3000}
	default:
		wanted.To = proposal.Network
	}
	return wanted
}

// Accept returns the switch that a request asks for, or refuses it.
// It never refuses one for flannel while flannel stands by. One that was held up may come after that.
func (standing Standing) Accept(request requests.Propose, nowMs int) (Switch, error) {
	isTooEarly := request.AtMs-nowMs > request.EarlyMs
	if request.Network == requests.Cilium {
		switch {
		case nowMs-request.AtMs >= request.LateMs:
			return Switch{}, errors.New("the request to switch came too late")
		case isTooEarly:
			return Switch{}, errors.New("the request to switch is for a moment too far ahead")
		}
		return Switch{To: requests.Cilium, AtMs: request.AtMs, ByMs: request.AtMs + request.LateMs}, nil
	}
	if standing.IsCommitted {
		return Switch{}, errors.New("this node is committed to Cilium")
	}
	back := Switch{To: requests.Flannel, AtMs: request.AtMs}
	if request.AtMs == 0 || isTooEarly {
		back.AtMs = nowMs
	}
	back.ByMs = max(back.AtMs, nowMs) + request.LateMs
	// Other nodes may have missed the switch to Cilium: this request must not prolong its lease.
	if held := standing.Proposal; standing.IsLeased(nowMs) && held.Network == requests.Cilium && standing.Decision == requests.Flannel {
		back.AtMs, back.ByMs = min(back.AtMs, held.UntilMs), min(back.ByMs, held.LatestMs)
	}
	return back, nil
}
