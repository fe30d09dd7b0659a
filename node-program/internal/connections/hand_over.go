package connections

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// Families are Cilium's tables for the cluster's families.
func Families(settings orders.Settings) (all []cilium.Tables) {
	for _, family := range settings.Families {
		all = append(all, cilium.Tables{IsIPv6: family.Router.Is6()})
	}
	return all
}

// A run that an earlier release planned has not tried the tables, and has a release of Cilium that fits.
func fitting(settings orders.Settings) []cilium.Tables {
	if store.Exists(store.Tried) && !slices.Contains(strings.Split(store.Text(store.Tried), "\n"), "table "+cilium.Same) {
		return nil
	}
	return Families(settings)
}

// Read plans with what it could read, also with an error. It changes nothing.
func Read(settings orders.Settings, to orders.Network) (Plan, error) {
	services := cilium.Services{Fronts: map[netip.AddrPort]uint16{}, Backends: map[netip.AddrPort]uint32{}}
	var entries []cilium.Entry
	var unread error
	for _, tables := range fitting(settings) {
		if to == orders.Cilium {
			unread = errors.Join(unread, tables.ReadServices(services))
			continue
		}
		more, err := tables.Connections()
		entries, unread = append(entries, more...), errors.Join(unread, err)
	}
	tracked, err := kernel.ListTracked()
	if to == orders.Cilium {
		return ToCilium(settings, tracked, services), errors.Join(unread, err)
	}
	return ToFlannel(settings, tracked, entries), errors.Join(unread, err)
}

// Rehearse takes about as long as Prepare, and changes nothing. It returns how many entries Prepare would write besides.
func Rehearse(settings orders.Settings, to orders.Network) int {
	plan, _ := Read(settings, to)
	for _, rule := range shield(settings) {
		rule.Exists()
	}
	return len(plan.ForCilium) + len(plan.Before)
}

// conntrack has not seen the packets that Cilium carried, and would call the next ones invalid.
var liberal = kernel.Sysctl{Name: "conntrack", Key: "net/netfilter/nf_conntrack_tcp_be_liberal", Value: "1"}

// Prepare does what comes before the moment, and gives up at the deadline.
// A switch goes on after an error: then only some connections are reset.
func Prepare(settings orders.Settings, to orders.Network, deadline time.Time) (Plan, error) {
	type reading struct {
		plan Plan
		err  error
	}
	var err error
	if to == orders.Flannel {
		err = liberal.Hold()
	}
	read := make(chan reading, 1)
	go func() {
		plan, err := Read(settings, to)
		read <- reading{plan, err}
	}()
	var got reading
	select {
	case got = <-read:
	case <-time.After(time.Until(deadline)):
		return Plan{}, errors.New("the open connections were not read in time")
	}
	plan := got.plan
	if len(plan.ForCilium) > 0 {
		for _, tables := range fitting(settings) {
			err = errors.Join(err, tables.Write(plan.ForCilium))
		}
	}
	if slices.ContainsFunc(slices.Concat(plan.Before, plan.LastMoment, plan.After), Change.replaces) {
		err = errors.Join(err, raiseShield(settings))
	}
	return plan, errors.Join(got.err, err, Apply(plan.Before, deadline))
}

func (change Change) replaces() bool { return change.Old.Client.IsValid() }

// Apply goes on after an entry that fails, and returns the first error.
func Apply(changes []Change, deadline time.Time) (first error) {
	if len(changes) == 0 {
		return nil
	}
	tracker, err := kernel.OpenTracker()
	if err != nil {
		return err
	}
	for _, change := range changes {
		if time.Now().After(deadline) {
			first = errors.New("not all open connections were handed over in time")
			break
		}
		first = cmp.Or(first, tracker.Put(change.Old, change.New))
	}
	return errors.Join(first, tracker.Close())
}

// An entry is replaced by deleting and inserting it. A packet in between would be answered with a reset: these rules drop it.
func shield(settings orders.Settings) (rules []kernel.Rule) {
	for _, family := range settings.Families {
		rules = append(rules, kernel.Rule{
			IsIPv6: family.Router.Is6(), Table: "mangle", Chain: "PREROUTING",
			Match: "-p tcp ! --syn -m conntrack --ctstate NEW,INVALID", Target: "DROP",
		})
	}
	return rules
}

// Whoever comes next lowers a shield that a killed process has left.
const shielded = store.Live + "/shielded"

func raiseShield(settings orders.Settings) error {
	if store.Exists(shielded) {
		return nil
	}
	err := store.Save(shielded)
	for _, rule := range shield(settings) {
		if err == nil {
			err = rule.Insert()
		}
	}
	return err
}

// LowerShield ends a handover. Without a shield it starts no program.
func LowerShield(settings orders.Settings) error {
	if !store.Exists(shielded) {
		return nil
	}
	for _, rule := range shield(settings) {
		rule.Remove()
	}
	return store.Remove(shielded)
}
