package flows

import (
	"strings"
	"testing"

	"cni-migrate/node-program/internal/requests"
)

func TestAFlowKeepsTheMachineThatItCalledLast(t *testing.T) {
	const row = "flow pod:shop/web net:10.77.0.0/24 6 8080 - 1 0 100 "
	limits := newWatcherLimits(requests.WatchList{})
	for _, stored := range []string{row + "100\n", row + "100\nhost 10.77.0.1\n"} {
		read := newTable(limits, stored)
		if !strings.HasSuffix(read.String(), stored) {
			t.Errorf("%q came back as %q", stored, read.String())
		}
		for f := range read.flows {
			read.add(f, seenAt(200, addressIn("10.77.0.2"), outside))
		}
		if want := row + "200\nhost 10.77.0.2\n"; !strings.HasSuffix(read.String(), want) {
			t.Errorf("%q lacks %q", read.String(), want)
		}
	}
}
