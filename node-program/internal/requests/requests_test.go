package requests

import (
	"strings"
	"testing"
)

type renewing struct {
	Handover
	given []Renew
}

func (node *renewing) Renew(request Renew) (Nothing, error) {
	node.given = append(node.given, request)
	return Nothing{}, nil
}

func TestOnlyAWholeRequestIsCarriedOut(t *testing.T) {
	const whole = `{"network":"cilium","forMs":10000}`
	node, said := &renewing{}, &strings.Builder{}
	bad := []string{`{"network":"../x","forMs":1}`, `{"network":"cilium","forS":1}`, strings.Repeat(" ", mostBytes) + whole}
	for length := range len(whole) {
		bad = append(bad, whole[:length])
	}
	for _, text := range bad {
		if OfHandover(node).CarryOut("renew", strings.NewReader(text), said) == nil {
			t.Errorf("took %.80q", text)
		}
	}
	if OfHandover(node).CarryOut("prolong", strings.NewReader(whole), said) == nil {
		t.Error("took an unknown request")
	}
	err := OfHandover(node).CarryOut("renew", strings.NewReader(whole), said)
	if err != nil || said.String() != "{}\n" || len(node.given) != 1 || node.given[0] != (Renew{Cilium, 10_000}) {
		t.Errorf("%v, %q, %+v", err, said, node.given)
	}
}
