package service

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// Env starts every program of our units. With SELinux, such a unit runs unconfined, whatever label the program has.
const Env = "/usr/bin/env"

// Unit is the name of a systemd service.
type Unit string

// File is where it is defined.
func (unit Unit) File() string { return "/etc/systemd/system/" + string(unit) }

func (unit Unit) wanted() string {
	return "/etc/systemd/system/multi-user.target.wants/" + string(unit)
}

// Install starts it anew, and at every boot.
func (unit Unit) Install(text string) error {
	return kernel.InOrder(
		func() error {
			if store.Text(unit.File()) == text {
				return nil
			}
			return store.Put(unit.File(), text, 0o644)
		},
		func() error { return store.Link(unit.wanted(), unit.File()) },
		unit.reread,
		unit.Restart,
	)
}

// Uninstall also removes halves of Install. It stops nothing.
func (unit Unit) Uninstall() error {
	return errors.Join(store.Remove(unit.wanted(), store.Fresh(unit.wanted()), unit.File(), store.Fresh(unit.File())), unit.reread())
}

// systemd reads a new unit by itself, but keeps one that it has read at a boot or a reload.
// A reload undoes the keeper's CPU weights, so there is none without need.
func (unit Unit) reread() error {
	if said, _ := exec.Command("systemctl", "show", "--property=NeedDaemonReload", string(unit)).Output(); string(said) != "NeedDaemonReload=yes\n" {
		return nil
	}
	return kernel.Run("systemctl", "daemon-reload")
}

// Restart also starts it.
func (unit Unit) Restart() error { return kernel.Run("systemctl", "restart", string(unit)) }

// Stop fails for a unit that is gone, so it tells nothing.
func (unit Unit) Stop() { _ = kernel.Run("systemctl", "stop", string(unit)) }

// IsActive asks systemd.
func (unit Unit) IsActive() bool {
	return kernel.Run("systemctl", "is-active", "--quiet", string(unit)) == nil
}

// Run starts a job of this program in a folder, as a unit that is forgotten when it ends.
func (unit Unit) Run(job, folder string, options ...string) error {
	own, err := os.Executable()
	if err != nil {
		return err
	}
	options = append(options, "--quiet", "--collect", "--unit="+string(unit), "--property=WorkingDirectory="+folder)
	return kernel.Run("systemd-run", append(options, "--", Env, own, job)...)
}

// Stopped tells when systemd wants this process to end.
func Stopped() <-chan os.Signal {
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, unix.SIGTERM, unix.SIGINT)
	return stopped
}
