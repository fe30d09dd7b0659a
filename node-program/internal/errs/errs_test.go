package errs

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

func TestAHarmlessErrorHidesNoOther(t *testing.T) {
	harmless, other := Wrap(syscall.ENODEV, "looking up %s", "eth0"), Wrap(syscall.ENOBUFS, "listing")
	if err := Ignore(Wrap(errors.Join(harmless, errors.Join(harmless)), "switching"), syscall.ENODEV); err != nil {
		t.Errorf("kept %v", err)
	}
	if err := Ignore(Wrap(errors.Join(harmless, other), "switching"), syscall.ENODEV); !IsLocalFault(err) {
		t.Errorf("kept only %v", err)
	}
}

func TestEachGoesOnAndKeepsTheErrorsThatItDoesNotShow(t *testing.T) {
	failures := make([]error, 2000)
	for at := range failures {
		failures[at] = syscall.ENODEV
	}
	err := Each(append(failures, nil, syscall.EIO), func(err error) error { return err })
	if Ignore(err, syscall.ENODEV) == nil || !strings.HasSuffix(err.Error(), "no such device\nand 1981 more") {
		t.Errorf("got %v", err)
	}
}
