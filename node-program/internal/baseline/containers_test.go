package baseline

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/requests"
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

func TestLinksAreFollowedAsInTheContainer(t *testing.T) {
	for name, links := range map[string]map[string]string{
		"relative":           {"/usr/bin/iptables": "xtables-nft-multi"},
		"absolute":           {"/usr/bin/iptables": "/alternative", "/alternative": "/usr/bin/xtables-nft-multi"},
		"through a folder":   {"/sbin": "/usr", "/usr/iptables": "bin/xtables-nft-multi"},
		"above its own root": {"/usr/bin/iptables": "../../../../../usr/bin/xtables-nft-multi"},
	} {
		writer, err := iptablesIn(container(t, links))
		if err != nil || writer == nil || *writer != (requests.Writer{Version: "1.8.10", Program: "xtables-nft-multi"}) {
			t.Errorf("%s: found %v, %v", name, writer, err)
		}
	}
}

func TestOnlyAFileOfTheContainerIsTakenForIptables(t *testing.T) {
	outside := t.TempDir() + "/iptables"
	write(t, outside, "iptables v1.8.7")
	for _, target := range []string{"pipe", "none", "iptables", outside, "../../../../../../.." + outside} {
		if writer, err := iptablesIn(container(t, map[string]string{"/usr/bin/iptables": target})); writer != nil || err != nil {
			t.Errorf("%s is taken for %v, %v", target, writer, err)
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
	if found, err := lockMessages(folder, time.Date(2020, 1, 1, 10, 0, 0, 0, time.UTC)); err != nil || !slices.Equal(found, []string{"Xtables lock held"}) {
		t.Errorf("found %q, %v", found, err)
	}
}
