package baseline

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func container(t *testing.T, links map[string]string) (root string) {
	root = t.TempDir()
	write(t, root+"/usr/bin/xtables-nft-multi", "\x00iptables v1.8.10\x00")
	err := unix.Mkfifo(root+"/usr/bin/pipe", 0o600)
	for path, target := range links {
		err = errors.Join(err, os.Symlink(target, root+path))
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func TestLinksStayBelowTheContainersRoot(t *testing.T) {
	root := container(t, map[string]string{
		"/sbin": "/usr/bin", "/usr/bin/iptables": "xtables-nft-multi", "/usr/bin/other": "/usr/bin/iptables",
		"/usr/bin/out": "../../../../../etc/passwd", "/node": "/etc", "/loop": "/loop",
	})
	for path, wanted := range map[string]string{
		"/sbin/iptables": "/usr/bin/xtables-nft-multi", "/usr/bin/other": "/usr/bin/xtables-nft-multi",
		"/usr/bin/out": "/etc/passwd", "/node/passwd": "/etc/passwd", "/loop": "",
	} {
		if found, _ := realPath(root, path); found != wanted {
			t.Errorf("%s leads to %q", path, found)
		}
	}
	if writer, _ := iptablesIn(root); writer.Version != "1.8.10" || writer.Program != "xtables-nft-multi" {
		t.Errorf("found %v", writer)
	}
}

func TestOnlyAFileIsTakenForIptables(t *testing.T) {
	for _, target := range []string{"pipe", "none", "/etc/passwd"} {
		if writer, hasOne := iptablesIn(container(t, map[string]string{"/usr/bin/iptables": target})); hasOne {
			t.Errorf("%s is taken for %v", target, writer)
		}
	}
}

func TestLockMessagesAreOfTheWatchedTime(t *testing.T) {
	folder := t.TempDir()
	write(t, folder+"/pod/container/0.log", `2020-01-01T09:59:55Z stderr F xtables lock held before
broken xtables lock
2020-01-01T10:00:05.1Z stdout F something else
2020-01-01T10:00:05.2Z stderr F Xtables lock held
`)
	if found := lockMessages(folder, time.Date(2020, 1, 1, 10, 0, 0, 0, time.UTC)); !slices.Equal(found, []string{"Xtables lock held"}) {
		t.Errorf("found %q", found)
	}
}
