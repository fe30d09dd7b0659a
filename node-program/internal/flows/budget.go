package flows

import "time"

// budget is the CPU time that listening may cost the node. It is earned as time passes.
// A part is set aside for when packets are dropped. Pure.
type budget struct {
	credit time.Duration
	// sinceDrop is 0 too where nobody counts drops.
	sinceDrop time.Duration
}

const (
	// secondsCredit is the CPU time that each second earns.
	secondsCredit = 15 * time.Millisecond
	mostCredit    = 600 * secondsCredit
	setAside      = mostCredit / 3
	// alertFor outlasts the 30 s without an answer after which a flow counts as dropped.
	alertFor = 40 * time.Second
)

func (b *budget) pass(passed, spent time.Duration, isCalm bool) {
	b.credit = min(mostCredit, b.credit+time.Duration(passed.Seconds()*float64(secondsCredit))-spent)
	if b.sinceDrop += passed; !isCalm {
		b.sinceDrop = 0
	}
}

// allows tells whether there is time to listen. A monitor's start costs much, so it begins only with some time in hand.
func (b budget) allows(isListening bool) bool {
	least, inHand := setAside, 2*time.Second
	if b.sinceDrop < alertFor {
		least, inHand = 0, time.Second
	}
	return b.credit > least+inHand || isListening && b.credit > least
}
