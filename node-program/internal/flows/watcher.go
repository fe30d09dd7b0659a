package flows

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// flannel's own file goes with the commit.
var subnetCopy, listFile = watcher.folder() + "/subnet.env", watcher.folder() + "/worked"

// agentsShare estimates what Cilium's agent spends on sending the events, which can't be told from its other work.
// It is two to three times what the monitor spends on printing them.
const agentsShare = 2.5

type watching struct {
	listener
	budget
	known   pods.Cache
	monitor *cilium.Monitor
	// rest is a line that the monitor has only begun.
	rest string

	looked, shown, started time.Time
	ownUsed, monitorUsed   time.Duration
	dropped                uint64
}

// usedBy returns the CPU time of a process, or 0 if it has ended.
func usedBy(pid int) (time.Duration, error) {
	status, err := store.Text(fmt.Sprintf("/proc/%d/stat", pid))
	_, after, _ := strings.Cut(status, ") ")
	if words := strings.Fields(after); len(words) > 12 {
		return time.Duration(number(words[11])+number(words[12])) * 10 * time.Millisecond, nil
	}
	return 0, err
}

func (w *watching) spent() (spent time.Duration, err error) {
	spent = used() - w.ownUsed
	w.ownUsed += spent
	if w.monitor != nil {
		var whole time.Duration
		whole, err = usedBy(w.monitor.Pid())
		more := max(0, whole-w.monitorUsed)
		// Its start costs the agent nothing.
		if spent += more; w.monitorUsed > 0 {
			spent += time.Duration(agentsShare * float64(more))
		}
		w.monitorUsed += more
	}
	return spent, err
}

// senders returns a function that names the pod behind an interface. That says `-/-` for a pod that has ended.
func (w *watching) senders() func(int) string {
	names := map[int]string{}
	return func(index int) string {
		if names[index] == "" {
			names[index] = "-/-"
			link, err := kernel.FindLinkAt(index)
			errs.Warn(err)
			for _, one := range w.pods {
				if link != nil && (pods.Pod{ID: one.sandbox}).Lxc() == link.Attrs().Name {
					names[index] = w.workload(one.name)
				}
			}
		}
		return names[index]
	}
}

func (w *watching) readNode() error {
	w.forgetQuestions()
	w.senderAt = w.senders()
	link, err := kernel.FindLink("cilium_host")
	if link != nil {
		var addresses []netlink.Addr
		addresses, err = kernel.Addresses(link, netlink.FAMILY_ALL)
		for _, one := range addresses {
			if address := kernel.Addr(one.IP); !address.IsLinkLocalUnicast() {
				w.own[address] = true
			}
		}
	}
	return errors.Join(err, w.readRoutes())
}

// readProbes notes in the table what our probes try. Another node may drop a probe, so the operator leaves it out.
func (w *watching) readProbes() error {
	clients := map[string]string{"-": "-"}
	for _, one := range w.pods {
		clients[one.netns] = w.workload(one.name)
	}
	targets, err := watcher.readProbed(w.nowS)
	for _, target := range targets {
		if client := clients[target.Netns]; client != "" {
			w.noteProbed(client, target.Port)
		}
	}
	return err
}

// hearAll adds the monitor's lines to the table. It returns false if events were lost.
func (w *watching) hearAll(said []byte) (isWhole bool) {
	isWhole = len(said) < cilium.MonitorBytes*9/10
	lines := strings.Split(w.rest+string(said), "\n")
	for _, line := range lines[:len(lines)-1] {
		isWhole = w.hear(line) && isWhole
	}
	w.rest = lines[len(lines)-1]
	w.rest = w.rest[:min(len(w.rest), 4096)]
	return isWhole
}

// listen reads from the monitor, starts it or stops it. It tells whether that has heard everything since the last look.
func (w *watching) listen(goesOn bool) (isWhole bool, err error) {
	if w.monitor == nil {
		if goesOn && time.Since(w.started) > 3*time.Second {
			w.monitor, err = cilium.StartMonitor(false, "--numeric", "--type", "drop", "--type", "trace")
			w.started, w.monitorUsed, w.rest = time.Now(), 0, ""
		}
		return false, errs.Ignore(err, cilium.ErrSilent)
	}
	runs, read := w.monitor.Runs(), w.monitor.Read
	if !goesOn || !runs {
		read, w.monitor = w.monitor.Stop, nil
	}
	said, err := read()
	return w.hearAll(said) && runs && err == nil, err
}

func (w *watching) look(isLast bool) error {
	passed, rows := time.Since(w.looked), len(w.flows)
	w.looked, w.nowS = time.Now(), nowS()
	isDue := time.Since(w.shown) > 9500*time.Millisecond
	// Before the events: a pod's containers start after its network.
	running, hasChanged, err := w.known.List()
	if hasChanged {
		w.notePods(running, w.nowS)
	}
	if isDue {
		err = errors.Join(err, w.readNode())
	}
	// Where they can't be counted, as before Cilium runs, no time counts as calm.
	dropped, countErr := cilium.Dropped()
	isCalm := countErr == nil && dropped == w.dropped
	w.dropped = dropped
	spent, spentErr := w.spent()
	w.pass(passed, spent, isCalm)

	isAllowed := w.allows(w.monitor != nil)
	// While it saves up, the kernel's counters show that no drop is missed.
	coveredS := 0
	isWhole, listenErr := w.listen(isAllowed && !isLast)
	w.noteUnanswered(isWhole)
	if isWhole || isCalm && !isAllowed {
		coveredS = int(passed.Seconds()) + 1
	}
	w.noteReading(w.nowS, coveredS)
	// A table that is only rewritten must not eat all that it earns.
	if isLast || w.credit > -time.Second && (isDue || len(w.flows) > rows) {
		err = errors.Join(err, w.readProbes(), watcher.show(w.table))
	}
	if isDue {
		w.shown = time.Now()
	}
	return errors.Join(err, spentErr, listenErr)
}

// Watch runs the watcher's unit.
func Watch() error {
	given, exist, err := watcher.readSettings()
	if !exist {
		return err
	}
	text, err := os.ReadFile(listFile)
	if err := errors.Join(err, os.MkdirAll(watcher.live(), 0o700)); err != nil {
		return err
	}
	var list requests.WatchList
	if err := json.Unmarshal(text, &list); err != nil {
		return fmt.Errorf("reading %s: %w", listFile, err)
	}
	limits := newWatcherLimits(list)
	t, err := watcher.load(limits)
	if err != nil {
		return err
	}
	names, err := newNamer(t, given.Naming, subnetCopy)
	if err != nil {
		return err
	}
	w := &watching{listener: listener{namer: names, watcherLimits: limits}, budget: budget{credit: mostCredit}, looked: time.Now()}
	return watcher.run(given, w.table, w.look)
}

func installWatcher(given settings, list requests.WatchList) error {
	text, err := json.Marshal(list)
	if err != nil {
		return fmt.Errorf("encoding the watcher's list: %w", err)
	}
	if err := store.Put(listFile, string(text), 0o600); err != nil {
		return err
	}
	return watcher.install(given)
}

// WatchFlows starts the watcher with an empty table.
func (Node) WatchFlows(request requests.WatchFlows) (nothing, error) {
	subnet, err := os.ReadFile(flannelFile)
	if err != nil {
		return nothing{}, err
	}
	return nothing{}, errs.InOrder(
		watcher.unit().Stop,
		func() error { return errors.Join(os.RemoveAll(watcher.folder()), os.RemoveAll(watcher.live())) },
		watcher.makeFolders,
		func() error { return store.Put(subnetCopy, string(subnet), 0o600) },
		func() error {
			return installWatcher(settings{untilS: nowS() + request.ForMs/1000, Naming: request.Naming}, request.WatchList)
		},
	)
}

// RenewWatcher replaces the watcher of another release, and starts one that has stopped.
func (Node) RenewWatcher(request requests.RenewWatcher) (answer requests.RenewWatcherAnswer, _ error) {
	given, exist, err := watcher.readSettings()
	if !exist {
		return answer, err
	}
	text, textErr := store.Text(watcher.unit().File())
	isActive, err := watcher.unit().IsActive()
	if err := errors.Join(textErr, err); err != nil || text == watcher.unitText() && isActive {
		return answer, err
	}
	if err := watcher.unit().Stop(); err != nil {
		return answer, err
	}
	// A release in shell reads its events every ten seconds. What it has not read counts as missed.
	return requests.RenewWatcherAnswer{IsRenewed: true}, errors.Join(store.Remove(watcher.live()+"/events"), installWatcher(given, request.WatchList))
}
