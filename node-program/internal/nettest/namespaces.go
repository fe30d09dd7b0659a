// Package nettest gives a test a network of its own, or a whole node.
package nettest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// NeedKernel skips the test without root, and under emulation.
func NeedKernel(t *testing.T) {
	if testing.Short() || os.Geteuid() != 0 {
		t.Skip("it needs root, and a kernel that is not emulated")
	}
}

// Enter moves the test's thread into a new network namespace, and returns that one's path. Both end with the test.
func Enter(t *testing.T) string {
	NeedKernel(t)
	runtime.LockOSThread()
	Must(t, unix.Unshare(unix.CLONE_NEWNET))
	return fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
}

const isInside = "NETTEST_IS_INSIDE"

// boot covers the machine's files, but for the temporary folder.
const boot = `export PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount --make-rprivate /
mount -t proc none /proc
for folder in /run /var/lib /var/log /opt /usr/local/sbin; do mount -t tmpfs none $folder; done
mkdir -p /run/etc/upper /run/etc/work
mount -t overlay none -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work /etc
rm -rf /etc/cni /etc/sysctl.d /etc/sysctl.conf
[ ! -d /usr/lib/sysctl.d ] || mount -t tmpfs none /usr/lib/sysctl.d
mount -t sysfs none /sys
mount -t bpf none /sys/fs/bpf
ip link set lo up`

// OnNode runs a test in a process with its own network, mounts and process ids, for code that uses several threads or a node's paths.
// All goroutines and processes of the test end with that process. It must be the test's only statement.
func OnNode(t *testing.T, test func()) {
	NeedKernel(t)
	if os.Getenv(isInside) == t.Name() && os.Getpid() == 1 {
		Sh(t, boot)
		t.Setenv("PATH", "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin")
		test()
		return
	}
	t.Parallel()
	// It ends a little before this process would, so that its output shows where it hangs.
	var limit time.Duration
	if deadline, has := t.Deadline(); has {
		limit = time.Until(deadline) * 9 / 10
	}
	inside := exec.Command("/proc/self/exe", "-test.v", "-test.timeout="+limit.String(), "-test.run=^"+strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^")+"$")
	inside.Env = append(os.Environ(), isInside+"="+t.Name(), "GORACE=atexit_sleep_ms=0")
	inside.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWPID}
	said, err := inside.CombinedOutput()
	if t.Logf("%s", said); err != nil || !strings.Contains(string(said), "--- PASS: "+t.Name()) {
		t.Errorf("it has not passed: %v", err)
	}
}

// Sh runs a script there.
func Sh(t *testing.T, script string) string {
	t.Helper()
	said, err := exec.Command("/bin/sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	return strings.ReplaceAll(string(said), " \n", "\n")
}

// Fill leaves no space in a tmpfs of OnNode. Empty files and links still fit, as in a real /run.
func Fill(t *testing.T, folder string) {
	t.Helper()
	// A tmpfs can't shrink below what it holds.
	Sh(t, `mount -o remount,size=$(($(df -k --output=used `+folder+` | tail -1) + 4))k `+folder+`
		! cat /dev/zero >> `+folder+`/filling 2>/dev/null`)
	if err := os.WriteFile(folder+"/one-byte", []byte{0}, 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("%s is not full: %v", folder, err)
	}
}

// Must ends the test after an error.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Await waits for a condition. The limit of the test ends a wait that is in vain.
func Await(holds func() bool) {
	for !holds() {
		time.Sleep(10 * time.Millisecond)
	}
}
