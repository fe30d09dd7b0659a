package connections

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// Families returns Cilium's tables for the cluster's families.
func Families(settings requests.Settings) (all []cilium.Tables) {
	for _, family := range settings.Families {
		all = append(all, cilium.Tables{IsIPv6: family.Router.Is6()})
	}
	return all
}

// fitting returns the tables that may be read and written: none, unless they have our layout.
// A run that an earlier release planned has not tried the tables, and has a release of Cilium that fits.
func fitting(state store.State, settings requests.Settings) ([]cilium.Tables, error) {
	tried, err := os.ReadFile(state.Tried)
	if errors.Is(err, fs.ErrNotExist) || slices.Contains(strings.Split(string(tried), "\n"), "table "+cilium.Same) {
		return Families(settings), nil
	}
	return nil, err
}

// read plans with what it could read, also with an error. It changes nothing.
func read(families []cilium.Tables, settings requests.Settings, to requests.Network) (Plan, error) {
	services := cilium.Services{Fronts: map[netip.AddrPort]uint16{}, Backends: map[netip.AddrPort]uint32{}}
	var entries []cilium.Entry
	tablesErr := errs.Each(families, func(tables cilium.Tables) error {
		if to == requests.Cilium {
			return tables.ReadServices(services)
		}
		more, err := tables.Connections()
		entries = append(entries, more...)
		return err
	})
	tracked, err := kernel.ListTracked()
	if to == requests.Cilium {
		return ToCilium(settings, tracked, services), errors.Join(tablesErr, err)
	}
	return ToFlannel(settings, tracked, entries), errors.Join(tablesErr, err)
}

// Rehearse takes about as long as Prepare, and changes nothing. It returns how many entries Prepare would write besides.
func Rehearse(state store.State, settings requests.Settings, to requests.Network) (int, error) {
	families, err := fitting(state, settings)
	plan, readErr := read(families, settings, to)
	err = errors.Join(err, readErr, errs.Each(shield(settings), func(rule kernel.Rule) error {
		_, err := rule.Exists()
		return err
	}))
	return len(plan.ForCilium) + len(plan.Before), err
}

// liberal keeps conntrack, which has not seen the packets that Cilium carried, from calling the next ones invalid.
var liberal = kernel.Sysctl{Name: "conntrack", Key: "net/netfilter/nf_conntrack_tcp_be_liberal", Value: "1"}

// Prepare does what comes before the moment, and gives up at the deadline.
// A switch goes on after an error: then only some connections are reset.
func Prepare(state store.State, settings requests.Settings, to requests.Network, deadline time.Time) (Plan, error) {
	type reading struct {
		plan Plan
		err  error
	}
	families, err := fitting(state, settings)
	if to == requests.Flannel {
		err = errors.Join(err, liberal.Hold())
	}
	done := make(chan reading, 1)
	go func() {
		plan, err := read(families, settings, to)
		done <- reading{plan, err}
	}()
	var got reading
	select {
	case got = <-done:
	case <-time.After(time.Until(deadline)):
		return Plan{}, errors.Join(err, errors.New("the open connections were not read in time"))
	}
	plan := got.plan
	if len(plan.ForCilium) > 0 {
		for _, tables := range families {
			err = errors.Join(err, tables.Write(plan.ForCilium))
		}
	}
	if slices.ContainsFunc(slices.Concat(plan.Before, plan.LastMoment, plan.After), Change.replaces) {
		err = errors.Join(err, raiseShield(state, settings))
	}
	return plan, errors.Join(got.err, err, Apply(plan.Before, deadline))
}

func (change Change) replaces() bool { return change.Old.Client.IsValid() }

// Apply writes changes into conntrack until the deadline, and goes on after one that fails.
func Apply(changes []Change, deadline time.Time) error {
	if len(changes) == 0 {
		return nil
	}
	tracker, err := kernel.OpenTracker()
	if err != nil {
		return err
	}
	defer tracker.Close()
	isLate := false
	err = errs.Each(changes, func(change Change) error {
		if isLate = time.Now().After(deadline); isLate {
			return nil
		}
		return tracker.Put(change.Old, change.New)
	})
	if isLate {
		return errors.Join(errors.New("not all open connections were handed over in time"), err)
	}
	return err
}

// shield returns the rules that drop a packet of a connection that conntrack does not know.
// An entry is replaced by deleting and inserting it, and a packet in between would be answered with a reset.
func shield(settings requests.Settings) (rules []kernel.Rule) {
	for _, family := range settings.Families {
		rules = append(rules, kernel.Rule{
			IsIPv6: family.Router.Is6(), Table: "mangle", Chain: "PREROUTING",
			Match: "-p tcp ! --syn -m conntrack --ctstate NEW,INVALID", Target: "DROP",
		})
	}
	return rules
}

// shieldFile returns the path of a file that exists while the shield may be up. So the next process lowers one that a killed one has left.
func shieldFile(state store.State) string { return state.Live + "/shielded" }

func raiseShield(state store.State, settings requests.Settings) error {
	if isUp, err := store.Exists(shieldFile(state)); isUp || err != nil {
		return err
	}
	// Empty, so that a full /run has room for it.
	err := os.WriteFile(shieldFile(state), nil, 0o600)
	for _, rule := range shield(settings) {
		if err == nil {
			err = rule.Insert()
		}
	}
	return err
}

// LowerShield ends a handover. Without a shield it starts no program. After a failure, the next call tries again.
func LowerShield(state store.State, settings requests.Settings) error {
	if isUp, err := store.Exists(shieldFile(state)); !isUp {
		return err
	}
	if err := errs.Each(shield(settings), kernel.Rule.Remove); err != nil {
		return err
	}
	return store.Remove(shieldFile(state))
}
