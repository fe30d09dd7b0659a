// Package nettest gives a test a network of its own.
package nettest

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Enter moves the test's thread into a new network namespace, and returns that one's path. Both end with the test.
func Enter(t *testing.T) string {
	if testing.Short() || os.Geteuid() != 0 {
		t.Skip("it needs root, and a kernel that is not emulated")
	}
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
}

// Sh runs a script there.
func Sh(t *testing.T, script string) string {
	t.Helper()
	said, err := exec.Command("sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return strings.ReplaceAll(string(said), " \n", "\n")
}
