package kernel

import (
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

const heldFolder = "/run/sysctl.d"

// Sysctl is a value that systemd-sysctl must not undo. That runs again when Cilium is installed, and for every new interface.
type Sysctl struct{ Name, Key, Value string }

// File holds it until the next boot.
func (sysctl Sysctl) File() string {
	return fmt.Sprintf("%s/99-zzz-cni-migrate-%s.conf", heldFolder, sysctl.Name)
}

// Hold sets it, and writes its file.
func (sysctl Sysctl) Hold() error {
	return InOrder(
		func() error { return os.MkdirAll(heldFolder, 0o755) },
		func() error { return os.Chmod(heldFolder, 0o755) },
		func() error {
			return os.WriteFile(sysctl.File(), fmt.Appendf(nil, "-%s = %s\n", sysctl.Key, sysctl.Value), 0o600)
		},
		func() error {
			labelLike("/etc/sysctl.d", heldFolder, sysctl.File())
			return sysctl.Set()
		},
	)
}

// Set does nothing where the value is right, or its interface is missing.
func (sysctl Sysctl) Set() error {
	now, err := os.ReadFile("/proc/sys/" + sysctl.Key)
	if err != nil || string(now) == sysctl.Value+"\n" {
		return Ignore(err, os.ErrNotExist)
	}
	return os.WriteFile("/proc/sys/"+sysctl.Key, []byte(sysctl.Value), 0)
}

// SELinux does not let systemd-sysctl read what has the label of /run. Where this fails, the keeper sets the value again.
func labelLike(model string, paths ...string) {
	const attribute = "security.selinux"
	label := make([]byte, 256)
	if length, err := unix.Getxattr(model, attribute, label); err == nil {
		for _, path := range paths {
			_ = unix.Setxattr(path, attribute, label[:length], 0)
		}
	}
}

// RPFilter is the key of an interface's rp_filter.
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
	_ = exec.Command("/lib/systemd/systemd-sysctl", "--prefix=/net/ipv4/conf/"+link).Run()
	return nil
}
