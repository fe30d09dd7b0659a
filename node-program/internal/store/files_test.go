package store

import (
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
)

func TestOnlyAMissingFileCountsAsEmpty(t *testing.T) {
	t.Chdir(t.TempDir())
	// Even root can't read a link to itself.
	nettest.Must(t, errors.Join(os.Mkdir("good", 0o700), Save("good/one", 7), Save("plain"), os.Symlink("loop", "loop")))
	for path, want := range map[string]error{"none": nil, "plain/none": nil, "loop": unix.ELOOP} {
		isThere, existsErr := Exists(path)
		text, textErr := Text(path)
		number, numberErr := Number(path)
		if isThere || text != "" || number != 0 || !errors.Is(existsErr, want) || !errors.Is(textErr, want) || !errors.Is(numberErr, want) {
			t.Errorf("%s: %v, %v, %v", path, existsErr, textErr, numberErr)
		}
	}
	if paths, err := Glob("*/o*"); !slices.Equal(paths, []string{"good/one"}) || !errors.Is(err, unix.ELOOP) {
		t.Errorf("found %q, %v", paths, err)
	}
	if paths, err := Glob("none/*/*"); paths != nil || err != nil {
		t.Errorf("found %q, %v", paths, err)
	}
}
