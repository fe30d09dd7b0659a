package service

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// Env starts every program of our units. With SELinux, such a unit runs unconfined, whatever label the program has.
const Env = "/usr/bin/env"

// Unit is the name of a systemd service.
type Unit string

// File returns the path of the unit's definition.
func (unit Unit) File() string { return "/etc/systemd/system/" + string(unit) }

func (unit Unit) wanted() string {
	return "/etc/systemd/system/multi-user.target.wants/" + string(unit)
}

// Install defines the unit, restarts it, and has it start at every boot.
func (unit Unit) Install(text string) error {
	return errs.InOrder(
		func() error {
			if known, err := store.Text(unit.File()); err != nil || known == text {
				return err
			}
			return store.Put(unit.File(), text, 0o644)
		},
		func() error { return store.Link(unit.wanted(), unit.File()) },
		unit.reread,
		unit.Restart,
	)
}

// Uninstall removes what Install has made, also halves of it. It stops nothing.
func (unit Unit) Uninstall() error {
	removeErr := store.Remove(unit.wanted(), store.Fresh(unit.wanted()), unit.File(), store.Fresh(unit.File()))
	err := unit.reread()
	// systemd reloads only with 16 MiB free in /run (verify_run_space in its dbus-manager.c). Until then it lists a unit that nothing starts.
	if err != nil && strings.Contains(err.Error(), "not enough space available") {
		errs.Warn(err)
		return removeErr
	}
	return errors.Join(removeErr, err)
}

// reread reloads systemd if it must. That reads a new unit by itself, but keeps one that it has read at a boot or a reload.
// A reload undoes the keeper's CPU weights, so there is none without need.
func (unit Unit) reread() error {
	said, err := kernel.Run("systemctl", "show", "--property=NeedDaemonReload", string(unit))
	if err == nil && strings.Contains(said, "NeedDaemonReload=yes") {
		_, err = kernel.Run("systemctl", "daemon-reload")
	}
	return errs.Wrap(err, "reloading %s", unit)
}

// Restart restarts the unit, or starts it.
func (unit Unit) Restart() error {
	_, err := kernel.Run("systemctl", "restart", string(unit))
	return errs.Wrap(err, "starting %s", unit)
}

// Stop stops the unit. systemctl fails for one that it does not know, which is no failure.
func (unit Unit) Stop() error {
	_, err := kernel.Run("systemctl", "stop", string(unit))
	if kernel.ExitCode(err) > 0 {
		if isActive, askErr := unit.IsActive(); !isActive && askErr == nil {
			return nil
		}
	}
	return errs.Wrap(err, "stopping %s", unit)
}

// IsActive asks systemd whether the unit runs.
func (unit Unit) IsActive() (bool, error) {
	said, err := kernel.Run("systemctl", "is-active", "--quiet", string(unit))
	// 3 and 4 are "not active" and "no such unit". When systemctl itself fails, it says why.
	if code := kernel.ExitCode(err); code == 3 || code == 4 || code > 0 && said == "" {
		return false, nil
	}
	return err == nil, errs.Wrap(err, "asking whether %s runs", unit)
}

// Run starts a job of this program in a folder, as a unit that is forgotten when it ends.
func (unit Unit) Run(job, folder string, options ...string) error {
	own, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding this program's file: %w", err)
	}
	options = append(options, "--quiet", "--collect", "--unit="+string(unit), "--property=WorkingDirectory="+folder)
	_, err = kernel.Run("systemd-run", append(options, "--", Env, own, job)...)
	return err
}

// Stopped tells when systemd wants this process to end.
func Stopped() <-chan os.Signal {
	stopped := make(chan os.Signal, 1)
	signal.Notify(stopped, unix.SIGTERM, unix.SIGINT)
	return stopped
}
