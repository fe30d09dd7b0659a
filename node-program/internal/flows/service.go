package flows

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

// Node carries out the requests.
type Node struct{}

type nothing = requests.Nothing

// noting is what the recorder and the watcher have in common. src/traffic/flows/service.sh reads and removes either.
type noting struct{ name, job, description string }

var (
	recorder = noting{"flows", "record", "records which pods talk to whom, and ends by itself"}
	watcher  = noting{"drops", "watch", "notes what Cilium drops, until the move ends"}
)

func (s noting) folder() string     { return "/var/lib/cni-migrate/" + s.name }
func (s noting) live() string       { return "/run/cni-migrate-" + s.name }
func (s noting) unit() service.Unit { return service.Unit("cni-migrate-" + s.name + ".service") }

// settings are one line: until when it records; how long it keeps the table after that; the suffix;
// the node's addresses, with a comma between them; those of all nodes.
type settings struct {
	untilS, keepS int
	requests.Naming
}

func nowS() int { return int(time.Now().Unix()) }

func (s noting) readSettings() (read settings, exist bool, err error) {
	text, err := store.Text(s.folder() + "/settings")
	words := strings.Fields(text)
	if len(words) < 4 {
		return read, false, err
	}
	addresses := func(texts []string) (all []netip.Addr) {
		for _, text := range texts {
			all = append(all, addressIn(text))
		}
		return all
	}
	naming := requests.Naming{Suffix: words[2], Own: addresses(strings.Split(words[3], ",")), Nodes: addresses(words[4:])}
	return settings{number(words[0]), number(words[1]), naming}, true, nil
}

func (given settings) String() string {
	spaced := func(all []netip.Addr) string { return strings.Trim(fmt.Sprint(all), "[]") }
	return fmt.Sprintf("%d %d %s %s %s", given.untilS, given.keepS, given.Suffix, strings.ReplaceAll(spaced(given.Own), " ", ","), spaced(given.Nodes))
}

func (s noting) unitText() string {
	return fmt.Sprintf("[Unit]\nDescription=cni-migrate: %s\nRequiresMountsFor=%s %s\n[Service]\nExecStart=%s %s %s\nKillMode=mixed\nNice=10",
		s.description, s.folder(), service.Programs, service.Env, service.Path(s.name), s.job)
}

func (s noting) makeFolders() error {
	return errors.Join(os.MkdirAll(s.folder(), 0o700), os.MkdirAll(s.live(), 0o700))
}

func (s noting) install(given settings) error {
	return errs.InOrder(
		s.makeFolders,
		func() error { return store.Put(s.folder()+"/settings", given.String(), 0o600) },
		func() error { return service.Keep(s.name) },
		func() error { return s.unit().Install(s.unitText()) },
		// Up to 0.13.0 the program was a script there.
		func() error {
			return errors.Join(service.Drop(s.name, service.Path(s.name)), store.Remove(s.folder()+"/program"))
		},
	)
}

func (s noting) remove() error {
	return errors.Join(s.unit().Uninstall(), os.RemoveAll(s.folder()), os.RemoveAll(s.live()), service.Drop(s.name, ""))
}

// load reads the newest table. A release in shell has its newest pods in a file of their own, which it takes over.
func (s noting) load(limits limits) (*table, error) {
	shown, shownErr := store.Text(s.live() + "/table")
	saved, savedErr := store.Text(s.folder() + "/table")
	pods, podsErr := store.Text(s.live() + "/pods")
	if err := errors.Join(shownErr, savedErr, podsErr); err != nil {
		return nil, err
	}
	return newTable(limits, cmp.Or(shown, saved)+"\n"+pods), store.Remove(s.live() + "/pods")
}

// show writes the table to /run. It goes to the disk only now and then, to spare SD cards.
func (s noting) show(t *table) error {
	return store.Save(s.live()+"/table", strings.TrimSpace(t.String()))
}

func (s noting) save(t *table) error {
	return errors.Join(s.show(t), store.Put(s.folder()+"/table", strings.TrimSpace(t.String()), 0o600))
}

func (given settings) report(t *table) string {
	return fmt.Sprintf("clock %d %d %d\n%s", nowS(), given.untilS, given.keepS, t)
}

// run calls look every second, and a last time with isLast. Then it keeps the table for its time, and removes everything.
// It goes on after a look that fails: the table counts the time without a reading.
func (s noting) run(given settings, t *table, look func(isLast bool) error) error {
	stopped := service.Stopped()
	goesOn := func(pause time.Duration) bool {
		select {
		case <-stopped:
			return false
		case <-time.After(pause):
			return true
		}
	}
	isRunning := true
	if nowS() < given.untilS {
		for saved := time.Now(); isRunning && nowS() < given.untilS; isRunning = goesOn(time.Second) {
			if errs.Warn(look(false)); time.Since(saved) > 5*time.Minute {
				errs.Warn(s.save(t))
				saved = time.Now()
			}
		}
		errs.Warn(look(true))
		errs.Warn(s.save(t))
	}
	for ; isRunning && nowS() < given.untilS+given.keepS; isRunning = goesOn(time.Minute) {
		errs.Warn(s.forgetProbed())
	}
	if !isRunning {
		return nil
	}
	return s.remove()
}

// used returns the CPU time of this process, without its children's.
func used() time.Duration {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) //nolint:errcheck // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
