package cilium

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// Debug runs the agent's own cilium-dbg, and returns its lines.
func Debug(command string) (lines []string, err error) {
	pid, err := agentPid()
	if err != nil {
		return nil, err
	}
	err = kernel.OnOwnThread(func() error {
		if err := enter(pid, "pid", "mnt"); err != nil {
			return err
		}
		said, err := exec.Command("cilium-dbg", strings.Fields(command)...).Output()
		lines = strings.Split(string(said), "\n")
		return errs.Wrap(err, "running cilium-dbg %s", command)
	})
	if err != nil {
		return nil, err
	}
	return lines, nil
}

// agentPid asks the kernel who listens on the agent's socket. A pod can have the agent's names and labels, but not that.
// It fails with ErrSilent.
func agentPid() (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, asSilence(err)
	}
	defer unix.Close(fd)
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: socket}); err != nil {
		return 0, asSilence(err)
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, asSilence(err)
	}
	return int(peer.Pid), nil
}

// enter moves this thread into namespaces of a process. The mount namespace must come last: its /proc is another.
func enter(pid int, kinds ...string) error {
	// Threads that share their root can't change the mount namespace.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("giving a thread its own root: %w", err)
	}
	for _, kind := range kinds {
		namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/%s", pid, kind))
		if err == nil {
			err = errors.Join(unix.Setns(int(namespace.Fd()), 0), namespace.Close())
		}
		if err != nil {
			return fmt.Errorf("entering the agent's %s namespace: %w", kind, err)
		}
	}
	return nil
}
