package logs

import (
	"os"
	"os/exec"
	"testing"
)

func TestOnlyTheJournalGetsLevels(t *testing.T) {
	if os.Getenv("LOGS_TEST_IS_CHILD") != "" {
		Warning.Printf("one\n%s", "two")
		Info.Printf("three")
		return
	}
	if testing.Short() {
		t.Skip("an emulated program can't start itself")
	}
	for stream, want := range map[string]string{
		"$(stat -c %d:%i log)": "<4>one\n<4>two\n<6>three\n",
		"$(stat -c %d:%i .)":   "one\ntwo\nthree\n",
		"":                     "one\ntwo\nthree\n",
	} {
		script := `: > log; LOGS_TEST_IS_CHILD=1 JOURNAL_STREAM=` + stream + ` "$0" 2>log >/dev/null; cat log`
		child := exec.Command("/bin/sh", "-ec", script, os.Args[0])
		child.Dir = t.TempDir()
		if got, err := child.Output(); err != nil || string(got) != want {
			t.Errorf("with JOURNAL_STREAM=%s: got %q, %v", stream, got, err)
		}
	}
}
