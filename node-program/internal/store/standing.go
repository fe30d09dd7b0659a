package store

import (
	"fmt"

	"cni-migrate/node-program/internal/lease"
	"cni-migrate/node-program/internal/orders"
)

const (
	// Proposal has a network and the end of its lease. Second line: its beginning, and lease.Proposal.LatestMs.
	Proposal = Live + "/proposal"
	// Ahead has lease.Standing.AheadMs.
	Ahead = Live + "/ahead"
)

// Network is what carries the pods now. It is neither of the two after a boot, and during a switch.
func Network() orders.Network { return orders.Network(Text(Carrier)) }

// Standing reads what the node has been told.
func Standing() lease.Standing {
	return lease.Standing{
		Decision:    orders.Network(Text(Decision)),
		IsCommitted: Exists(Committed),
		Proposal:    parseProposal(Text(Proposal)),
		AheadMs:     Number(Ahead),
	}
}

func parseProposal(text string) (proposal lease.Proposal) {
	// An earlier release wrote only the first line.
	if count, _ := fmt.Sscan(text, &proposal.Network, &proposal.UntilMs, &proposal.FromMs, &proposal.LatestMs); count == 2 {
		proposal.LatestMs = proposal.UntilMs + 3000
	}
	return proposal
}

// Propose notes a lease.
func Propose(proposal lease.Proposal) error {
	return Save(Proposal, fmt.Sprintf("%s %d\n%d %d", proposal.Network, proposal.UntilMs, proposal.FromMs, proposal.LatestMs))
}

// Decide remembers the decision for a boot without the API.
func Decide(network orders.Network) error {
	return Deciding.During(func() error {
		if Text(Decision) == string(network) {
			return nil
		}
		return Put(Decision, string(network), 0o600)
	})
}
