// Package service keeps this program on the node for as long as somebody needs it, and lets systemd run it.
package service

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// Programs is on the file system from which K3s runs its own programs, so no host mounts it noexec.
// Each user has a hard link of its own there, SHA-256.USER, and removes only that. The keeper's is the SHA-256 alone.
const Programs = "/var/lib/rancher/k3s/data/cni-migrate"

// Path returns the name that this program has for a user. The keeper is the empty one.
func Path(user string) string {
	digest, _, _ := strings.Cut(filepath.Base(os.Args[0]), ".")
	return strings.TrimSuffix(filepath.Join(Programs, digest)+"."+user, ".")
}

// Version names this build by its SHA-256, as plans do. A release's number would change the build although its source has not changed.
func Version() (string, error) {
	own, err := os.Open("/proc/self/exe")
	if err != nil {
		return "", err
	}
	defer own.Close()
	digest := sha256.New()
	if _, err := io.Copy(digest, own); err != nil {
		return "", fmt.Errorf("reading this program's file: %w", err)
	}
	return fmt.Sprintf("cni-migrate node program sha256:%x %s %s", digest.Sum(nil), runtime.Version(), runtime.GOARCH), nil
}

// Keep gives this program its name for a user.
func Keep(user string) error {
	err := unix.Linkat(unix.AT_FDCWD, "/proc/self/exe", unix.AT_FDCWD, Path(user), unix.AT_SYMLINK_FOLLOW)
	if err := errs.Ignore(err, fs.ErrExist); err != nil {
		return &fs.PathError{Op: "link", Path: Path(user), Err: err}
	}
	return store.Sync(Programs)
}

// Drop removes a user's names, of any release, except one.
func Drop(user, except string) error {
	names, err := store.Glob(Programs + "/*." + user)
	names = slices.DeleteFunc(names, func(name string) bool { return name == except })
	return errors.Join(err, store.Remove(names...), store.RemoveIfEmpty(Programs))
}

// Expire ends a visit after an hour, or when the login's processes are ended. It returns once somebody else has ended it.
func Expire() error {
	// It fails for the leader of a process group.
	if _, err := unix.Setsid(); errs.Ignore(err, unix.EPERM) != nil {
		return fmt.Errorf("leaving the login's session: %w", err)
	}
	stopped, late := Stopped(), time.After(time.Hour)
	var changed chan fsnotify.Event
	// A host may have no watches left. Then only the time ends it.
	if watcher, err := fsnotify.NewWatcher(); err == nil && watcher.Add(Programs) == nil {
		changed = watcher.Events
	}
	for {
		if isVisited, err := store.Exists(Path("visit")); !isVisited {
			return err
		}
		select {
		case <-changed:
		case <-stopped:
			return Drop("visit", "")
		case <-late:
			return Drop("visit", "")
		}
	}
}
