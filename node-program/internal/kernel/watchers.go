package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// flannel watches the node's interfaces from inside K3s. If its socket overflows, K3s crashes (flannel#2549, still so in 0.28.4).
// That socket holds the changes of about ten interfaces.

// linkWatchers lists the sockets that hear only of interfaces, as /proc names them, with whether each has unread notifications.
func linkWatchers() (isBehind map[string]bool, err error) {
	sockets, err := store.Text("/proc/net/netlink")
	isBehind = map[string]bool{}
	for line := range strings.Lines(sockets) {
		// sk Eth Pid Groups Rmem Wmem Dump Locks Drops Inode
		if words := strings.Fields(line); len(words) > 9 && words[1] == "0" && words[3] == "00000001" {
			isBehind["socket:["+words[9]+"]"] = words[4] != "0"
		}
	}
	return isBehind, err
}

// LetWatchersRead waits up to a second until the programs that watch interfaces have read their notifications.
func LetWatchersRead() {
	for limit := time.Now().Add(time.Second); time.Now().Before(limit); time.Sleep(5 * time.Millisecond) {
		watchers, err := linkWatchers()
		if errs.Warn(err); !slices.Contains(slices.Collect(maps.Values(watchers)), true) {
			return
		}
	}
}

// Pacer returns what to call before the change of each of many interfaces that can't wait for a busy K3s.
// It gives flannel's socket room for all of them, until K3s restarts. Where the host forbids that, each change does wait.
func Pacer() func() {
	isDone, err := widenWatchersOfK3s()
	if errs.Warn(errs.Wrap(err, "giving flannel's netlink socket a larger buffer")); isDone && err == nil {
		return func() {}
	}
	return LetWatchersRead
}

// bufferBytes is enough for 500 pods that leave and join a bridge. The kernel takes only what is unread.
const bufferBytes = 32 << 20

// widenWatchersOfK3s tells whether it has found K3s. No pod can enter the cgroup of its unit.
func widenWatchersOfK3s() (isFound bool, err error) {
	watchers, watchersErr := linkWatchers()
	v2, v2Err := store.Glob("/sys/fs/cgroup/system.slice/k3s*.service/cgroup.procs")
	v1, v1Err := store.Glob("/sys/fs/cgroup/systemd/system.slice/k3s*.service/cgroup.procs")
	err = errors.Join(watchersErr, v2Err, v1Err, errs.Each(append(v2, v1...), func(file string) error {
		pids, err := store.Text(file)
		return errors.Join(err, errs.Each(strings.Fields(pids), func(pid string) error {
			isFound = true
			// The process may have ended.
			return errs.Ignore(widenOf(pid, watchers), fs.ErrNotExist, unix.ESRCH, unix.EBADF)
		}))
	}))
	return isFound, err
}

func widenOf(pid string, watchers map[string]bool) error {
	folder := "/proc/" + pid + "/fd"
	files, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	return errs.Each(files, func(file os.DirEntry) error {
		target, err := os.Readlink(filepath.Join(folder, file.Name()))
		if _, isWatcher := watchers[target]; !isWatcher {
			return errs.Ignore(err, fs.ErrNotExist)
		}
		process, pidErr := strconv.Atoi(pid)
		socket, socketErr := strconv.Atoi(file.Name())
		if err := errors.Join(pidErr, socketErr); err != nil {
			return fmt.Errorf("reading %s: %w", folder, err)
		}
		return widen(process, socket)
	})
}

func widen(pid, socket int) error {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return fmt.Errorf("opening the process %d: %w", pid, err)
	}
	defer unix.Close(process)
	copied, err := unix.PidfdGetfd(process, socket, 0)
	if err != nil {
		return fmt.Errorf("opening a socket of the process %d: %w", pid, err)
	}
	defer unix.Close(copied)
	return errs.Wrap(unix.SetsockoptInt(copied, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferBytes), "setting SO_RCVBUFFORCE")
}
