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
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// flannel's own file goes with the commit.
var subnetCopy, listFile = watcher.folder() + "/subnet.env", watcher.folder() + "/worked"

// What Cilium's agent spends on sending the events can't be told from its other work.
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

func usedBy(pid int) time.Duration {
	_, after, _ := strings.Cut(store.Text(fmt.Sprintf("/proc/%d/stat", pid)), ") ")
	if words := strings.Fields(after); len(words) > 12 {
		return time.Duration(number(words[11])+number(words[12])) * 10 * time.Millisecond
	}
	return 0
}

func (w *watching) spent() time.Duration {
	spent := used() - w.ownUsed
	w.ownUsed += spent
	if w.monitor != nil {
		more := max(0, usedBy(w.monitor.Pid())-w.monitorUsed)
		// Its start costs the agent nothing.
		if spent += more; w.monitorUsed > 0 {
			spent += time.Duration(agentsShare * float64(more))
		}
		w.monitorUsed += more
	}
	return spent
}

// senderAt is `-/-` for a pod that has ended.
func (w *watching) senders() func(int) string {
	names := map[int]string{}
	return func(index int) string {
		if names[index] == "" {
			names[index] = "-/-"
			link, err := netlink.LinkByIndex(index)
			for _, one := range w.pods {
				if err == nil && (pods.Pod{ID: one.sandbox}).Lxc() == link.Attrs().Name {
					names[index] = w.workload(one.name)
				}
			}
		}
		return names[index]
	}
}

func (w *watching) readNode() {
	w.readRoutes()
	w.forgetQuestions()
	w.senderAt = w.senders()
	if link, err := netlink.LinkByName("cilium_host"); err == nil {
		addresses, _ := netlink.AddrList(link, netlink.FAMILY_ALL)
		for _, one := range addresses {
			if address := kernel.Addr(one.IP); !address.IsLinkLocalUnicast() {
				w.own[address] = true
			}
		}
	}
}

// Another node may drop a probe, so the operator leaves it out.
func (w *watching) readProbes() {
	clients := map[string]string{"-": "-"}
	for _, one := range w.pods {
		clients[one.netns] = w.workload(one.name)
	}
	for _, target := range watcher.readProbed(w.nowS) {
		if client := clients[target.Netns]; client != "" {
			w.noteProbed(client, target.Port)
		}
	}
}

// hearAll is false if events were lost.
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

// listen tells whether the monitor has heard everything since the last look.
func (w *watching) listen(goesOn bool) bool {
	if w.monitor == nil {
		// It fails while the agent is down.
		if goesOn && time.Since(w.started) > 3*time.Second {
			w.monitor, _ = cilium.StartMonitor(false, "--numeric", "--type", "drop", "--type", "trace")
			w.started, w.monitorUsed, w.rest = time.Now(), 0, ""
		}
		return false
	}
	runs := w.monitor.Runs()
	if goesOn && runs {
		return w.hearAll(w.monitor.Read())
	}
	said := w.monitor.Stop()
	w.monitor = nil
	return w.hearAll(said) && runs
}

func (w *watching) look(isLast bool) {
	passed, rows := time.Since(w.looked), len(w.flows)
	w.looked, w.nowS = time.Now(), nowS()
	isDue := time.Since(w.shown) > 9500*time.Millisecond
	// Before the events: a pod's containers start after its network.
	running, hasChanged := w.known.List()
	if hasChanged {
		w.notePods(running, w.nowS)
	}
	if isDue {
		w.readNode()
	}
	dropped, uncounted := cilium.Dropped()
	isCalm := uncounted == nil && dropped == w.dropped
	w.dropped = dropped
	w.pass(passed, w.spent(), isCalm)

	isAllowed := w.allows(w.monitor != nil)
	// While it saves up, the kernel's counters show that no drop is missed.
	coveredS := 0
	if w.listen(isAllowed && !isLast) || isCalm && !isAllowed {
		coveredS = int(passed.Seconds()) + 1
	}
	w.noteReading(w.nowS, coveredS)
	// A table that is only rewritten must not eat all that it earns.
	if isLast || w.credit > -time.Second && (isDue || len(w.flows) > rows) {
		w.readProbes()
		warn(watcher.show(w.table))
	}
	if isDue {
		w.shown = time.Now()
	}
}

// Watch is the watcher's unit.
func Watch() error {
	given, exist := watcher.readSettings()
	if !exist {
		return nil
	}
	var list orders.WatchList
	if err := errors.Join(json.Unmarshal([]byte(store.Text(listFile)), &list), os.MkdirAll(watcher.live(), 0o700)); err != nil {
		return err
	}
	limits := newWatcherLimits(list)
	names, err := newNamer(watcher.load(limits), given.Naming, subnetCopy)
	if err != nil {
		return err
	}
	w := &watching{listener: listener{namer: names, watcherLimits: limits}, budget: budget{credit: mostCredit}, looked: time.Now()}
	return watcher.run(given, w.table, w.look)
}

func installWatcher(given settings, list orders.WatchList) error {
	text, err := json.Marshal(list)
	if err := errors.Join(err, store.Put(listFile, string(text), 0o600)); err != nil {
		return err
	}
	return watcher.install(given)
}

// WatchFlows begins with an empty table.
func (Node) WatchFlows(order orders.WatchFlows) (nothing, error) {
	watcher.unit().Stop()
	subnet, err := os.ReadFile(flannelFile)
	return nothing{}, kernel.InOrder(
		func() error { return errors.Join(err, os.RemoveAll(watcher.folder()), os.RemoveAll(watcher.live())) },
		watcher.makeFolders,
		func() error { return store.Put(subnetCopy, string(subnet), 0o600) },
		func() error {
			return installWatcher(settings{untilS: nowS() + order.ForMs/1000, Naming: order.Naming}, order.WatchList)
		},
	)
}

// RenewWatcher also starts one that has stopped.
func (Node) RenewWatcher(order orders.RenewWatcher) (answer orders.RenewWatcherAnswer, _ error) {
	given, exist := watcher.readSettings()
	if !exist || store.Text(watcher.unit().File()) == watcher.unitText() && watcher.unit().IsActive() {
		return answer, nil
	}
	watcher.unit().Stop()
	// A release in shell reads its events every ten seconds. What it has not read counts as missed.
	return orders.RenewWatcherAnswer{IsRenewed: true}, errors.Join(store.Remove(watcher.live()+"/events"), installWatcher(given, order.WatchList))
}
