// Package store has the files in which a node keeps its part of a move. They are those that the releases in shell wrote,
// so a new keeper goes on where an old one was. src/cluster/in-place/read-handover.sh reads some of them too.
package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// Folder outlasts a boot, and Live does not.
	Folder = "/var/lib/cni-migrate/handover"
	Live   = "/run/cni-migrate-handover"

	// Decision is what the cluster's ConfigMap said last.
	Decision = Folder + "/decision"
	// Committed exists once flannel may be gone: the node stays on Cilium.
	Committed = Folder + "/committed"
	// Running is the SHA-256 of the program that the keeper and the CNI plugin run.
	Running = Folder + "/running"
	// Tried has a line for each thing that was tried of Cilium's release, with its result.
	Tried = Folder + "/tried"

	// Carrier is the network that carries the pods now, or "switching".
	Carrier = Live + "/network"
	// Started has a file for each pod that our plugin has started. containerd notes a pod only afterwards.
	Started = Live + "/started"

	// Conflist exists while pods that start are adopted. containerd takes the first configuration by name.
	Conflist = "/var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist"
)

// Exists follows links.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Text is empty for a file that can't be read.
func Text(path string) string {
	text, _ := os.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// Number is 0 for a file that has none.
func Number(path string) int {
	number, _ := strconv.Atoi(Text(path))
	return number
}

// Save replaces a file of Live in one step.
func Save(path string, words ...any) error {
	fresh := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := os.WriteFile(fresh, fmt.Appendln(nil, words...), 0o600); err != nil {
		return err
	}
	return os.Rename(fresh, path)
}

// Put replaces a file in one step, and returns when that is on the disk.
func Put(path, text string, mode fs.FileMode) error {
	file, err := os.Create(Fresh(path))
	if err != nil {
		return err
	}
	_, err = file.WriteString(text + "\n")
	if err := errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return err
	}
	return moveIn(path)
}

// Link is Put for a symbolic link.
func Link(path, target string) error {
	if err := errors.Join(Remove(Fresh(path)), os.Symlink(target, Fresh(path))); err != nil {
		return err
	}
	return moveIn(path)
}

// Fresh is what a Put or a Link leaves that was cut short.
func Fresh(path string) string { return path + ".new" }

func moveIn(path string) error {
	if err := os.Rename(Fresh(path), path); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Sync returns when the names in a folder are on the disk.
func Sync(folder string) error {
	file, err := os.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// Remove takes a missing file for removed.
func Remove(paths ...string) (err error) {
	for _, path := range paths {
		if one := os.Remove(path); !errors.Is(one, fs.ErrNotExist) {
			err = errors.Join(err, one)
		}
	}
	return err
}

// Lock is a kind of flock on a file of Live.
type Lock struct {
	name string
	how  int
}

var (
	// Switching is held from looking at the node's network to acting on it.
	Switching = Lock{"lock", unix.LOCK_EX}
	// Deciding is held by who writes Decision. Switching may be held already.
	Deciding = Lock{"deciding", unix.LOCK_EX}
	// Holding is held by who reads or writes which new pods wait.
	Holding = Lock{"holding", unix.LOCK_EX}
	// Starting is held by all who work on a pod that starts, and Releasing waits for them.
	Starting  = Lock{"starting", unix.LOCK_SH}
	Releasing = Lock{"starting", unix.LOCK_EX}
)

// During waits for the lock, and holds it for the work.
func (lock Lock) During(work func() error) error {
	fd, err := unix.Open(filepath.Join(Live, lock.name), unix.O_RDONLY|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return fmt.Errorf("%s/%s: %w", Live, lock.name, err)
	}
	defer func() { _ = unix.Close(fd) }()
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Flock(fd, lock.how)
	}
	if err != nil {
		return err
	}
	return work()
}

// UptimeMs is the clock of all these files. In LXC it is not the kernel's CLOCK_BOOTTIME.
func UptimeMs() int {
	var seconds, hundredths int
	if _, err := fmt.Sscanf(Text("/proc/uptime"), "%d.%d", &seconds, &hundredths); err != nil {
		panic(fmt.Errorf("/proc/uptime: %w", err))
	}
	return seconds*1000 + hundredths*10
}

// Until is the time that is left until this uptime.
func Until(atMs int) time.Duration { return time.Duration(atMs-UptimeMs()) * time.Millisecond }
