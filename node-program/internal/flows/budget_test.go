package flows

import (
	"testing"
	"time"
)

// play lets listening cost this much each second. It returns the seconds that were listened to, and what they cost.
func play(b *budget, seconds int, cost time.Duration, isCalm bool) (listened int, spent time.Duration) {
	isListening := false
	for range seconds {
		now := time.Duration(0)
		if isListening = b.allows(isListening); isListening {
			listened, now = listened+1, cost
		}
		b.pass(time.Second, now, isCalm)
		spent += now
	}
	return listened, spent
}

func TestAQuietNodeListensAllTheTime(t *testing.T) {
	if listened, _ := play(&budget{credit: mostCredit}, 3600, 10*time.Millisecond, true); listened != 3600 {
		t.Errorf("it listened for %d s", listened)
	}
}

func TestAnHourCostsLessThanTwoPercentWhateverTheLoad(t *testing.T) {
	for _, isCalm := range []bool{true, false} {
		for _, cost := range []time.Duration{60 * time.Millisecond, time.Second} {
			if listened, spent := play(&budget{credit: mostCredit}, 3600, cost, isCalm); spent > time.Hour/50 || listened == 0 {
				t.Errorf("at %v a second, it spent %v in %d s", cost, spent, listened)
			}
		}
	}
}

func TestABusyNodeHasTimeLeftForADrop(t *testing.T) {
	const cost = 60 * time.Millisecond
	for calmS := 300; calmS < 900; calmS += 7 {
		b := &budget{credit: mostCredit}
		play(b, calmS, cost, true)
		b.pass(time.Second, 0, false)
		if listened, _ := play(b, 35, cost, true); listened != 35 {
			t.Fatalf("after %d calm seconds, it listened for %d s", calmS, listened)
		}
	}
}
