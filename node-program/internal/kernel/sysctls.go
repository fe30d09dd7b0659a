package kernel

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

const heldFolder = "/run/sysctl.d"

// Sysctl is a value that systemd-sysctl must not undo. That runs again when Cilium is installed, and for every new interface.
type Sysctl struct{ Name, Key, Value string }

// File returns the path of the file that holds the value until the next boot.
func (sysctl Sysctl) File() string {
	return fmt.Sprintf("%s/99-zzz-cni-migrate-%s.conf", heldFolder, sysctl.Name)
}

// Hold sets the value, and writes its file if /run has room.
func (sysctl Sysctl) Hold() error {
	return errs.InOrder(
		func() error { return os.MkdirAll(heldFolder, 0o755) },
		func() error { return os.Chmod(heldFolder, 0o755) },
		func() error {
			return errs.UnlessFull(os.WriteFile(sysctl.File(), fmt.Appendf(nil, "-%s = %s\n", sysctl.Key, sysctl.Value), 0o600))
		},
		func() error {
			// Without the label, the keeper sets the value again.
			errs.Warn(labelLike("/etc/sysctl.d", heldFolder, sysctl.File()))
			return sysctl.Set()
		},
	)
}

// Set sets the value, unless it is right or its interface is missing.
func (sysctl Sysctl) Set() error {
	now, err := os.ReadFile("/proc/sys/" + sysctl.Key)
	if err == nil && string(now) != sysctl.Value+"\n" {
		err = os.WriteFile("/proc/sys/"+sysctl.Key, []byte(sysctl.Value), 0)
	}
	return errs.Ignore(err, os.ErrNotExist)
}

// labelLike copies the label of SELinux, if there is one. SELinux does not let systemd-sysctl read what has the label of /run.
func labelLike(model string, paths ...string) error {
	const attribute = "security.selinux"
	label := make([]byte, 256)
	length, err := unix.Getxattr(model, attribute, label)
	if err != nil {
		return errs.Wrap(errs.Ignore(err, unix.ENODATA, unix.EOPNOTSUPP, unix.ENOENT), "reading the label of %s", model)
	}
	return errs.Each(paths, func(path string) error {
		return errs.Wrap(errs.Ignore(unix.Setxattr(path, attribute, label[:length], 0), unix.EOPNOTSUPP), "labelling %s", path)
	})
}

// RPFilter returns the key of an interface's rp_filter.
func RPFilter(link string) string { return "net/ipv4/conf/" + link + "/rp_filter" }

// AsNewInterface gives an interface the rp_filter that it would get if it were made now:
// the default, and then what udev has systemd-sysctl set.
func AsNewInterface(link string) error {
	usual, err := os.ReadFile("/proc/sys/" + RPFilter("default"))
	if err != nil {
		return err
	}
	if err := os.WriteFile("/proc/sys/"+RPFilter(link), usual, 0); err != nil {
		return err
	}
	// A host may lack it, or have a line that it refuses.
	_, err = Run("/lib/systemd/systemd-sysctl", "--prefix=/net/ipv4/conf/"+link)
	return errs.Tolerate(errs.Ignore(err, os.ErrNotExist))
}
