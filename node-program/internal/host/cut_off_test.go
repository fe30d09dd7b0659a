package host

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhenAGuardThatIsDueFires(t *testing.T) {
	const never, second = 100 * time.Hour, time.Second
	for name, one := range map[string]struct {
		lostFrom, lostUntil, loginsFrom time.Duration
		wanted                          string
	}{
		"all is well":                    {never, never, never, "spared after 10s; <nil> after 1h0m0s"},
		"cut off":                        {0, never, never, "silent after 10s"},
		"back within the first look":     {0, 5 * second, never, "spared after 10s; <nil> after 1h0m0s"},
		"cut off later":                  {600 * second, never, never, "spared after 10s; silent after 10m57.5s"},
		"a switch restarts later":        {600 * second, 650 * second, never, "spared after 10s; <nil> after 1h0m0s"},
		"SSH is closed":                  {never, never, 0, "the operator's machine gets no answer from SSH after 10s"},
		"SSH is found closed much later": {never, never, 600 * second, "spared after 10s; the operator's machine gets no answer from SSH after 11m0s"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun, said := time.Now(), ""
				look := func(time.Duration) reach {
					return reach{time.Since(begun) >= one.lostFrom && time.Since(begun) < one.lostUntil, "silent"}
				}
				inVain := func() time.Duration { return max(0, time.Since(begun)-one.loginsFrom) }
				err := watch(2*time.Minute, look, inVain, func(string) { said += fmt.Sprintf("spared after %v; ", time.Since(begun)) })
				expect(t, fmt.Sprintf("%s%v after %v", said, err, time.Since(begun)), one.wanted)
			})
		})
	}
}
