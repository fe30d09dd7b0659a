package probe

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

// The files of a probe's folder. src/cluster/probes/attempts.ts reads the results.
const (
	orderFile, beganFile, resultsFile, endFile = "order", "began", "results", "end"
	mostResultBytes                            = 64 << 20
)

// FollowTargets returns when the probe runs. It replaces one of a release in shell, and keeps the results.
func (Node) FollowTargets(order orders.FollowTargets) (nothing, error) {
	text, err := json.Marshal(order)
	if err := errors.Join(err, os.MkdirAll(order.Folder, 0o700), store.Save(filepath.Join(order.Folder, orderFile), string(text))); err != nil {
		return nothing{}, err
	}
	unit, began := service.Unit(order.Unit+".service"), filepath.Join(order.Folder, beganFile)
	if unit.IsActive() {
		if store.Exists(began) {
			return nothing{}, nil
		}
		unit.Stop()
	}
	if err := errors.Join(store.Remove(began), unit.Run("probe", order.Folder, fmt.Sprintf("--property=RuntimeMaxSec=%dms", order.LifetimeMs))); err != nil {
		return nothing{}, err
	}
	for until := time.Now().Add(15 * time.Second); !store.Exists(began); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(until) {
			return nothing{}, fmt.Errorf("the probe does not start: journalctl -u %s", unit)
		}
	}
	return nothing{}, nil
}

// FinishProbe lets no new attempt begin, and waits for the others.
func (Node) FinishProbe(order orders.FinishProbe) (nothing, error) {
	err := os.WriteFile(filepath.Join(order.Folder, endFile), nil, 0o600)
	for until := after(order.WithinMs); err == nil && time.Now().Before(until) && service.Unit(order.Unit+".service").IsActive(); {
		time.Sleep(100 * time.Millisecond)
	}
	return nothing{}, kernel.Ignore(err, os.ErrNotExist)
}

// results gathers the attempts of a round for one write.
type results struct {
	sync.Mutex
	lines []byte
}

func (all *results) add(one orders.Attempt) {
	all.Lock()
	defer all.Unlock()
	all.lines = fmt.Appendf(all.lines, "%s\t%d\t%d\t%s\t\t", one.ID, one.AtMs, one.DurationMs, one.Outcome)
	if one.FirstByteMs != nil {
		all.lines = fmt.Append(all.lines, *one.FirstByteMs)
	}
	all.lines = append(all.lines, '\n')
}

func (all *results) moveTo(file *os.File) error {
	all.Lock()
	lines := all.lines
	all.lines = nil
	all.Unlock()
	_, err := file.Write(lines)
	return err
}

func isFull(file *os.File) bool {
	status, err := file.Stat()
	return err != nil || status.Size() >= mostResultBytes
}

// Loop is the probe's unit. When it is told to end, it waits for the attempts that have begun: the slowest are those that fail.
func Loop() error {
	stopped := service.Stopped()
	file, err := os.OpenFile(resultsFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err := errors.Join(err, os.WriteFile(beganFile, nil, 0o600)); err != nil {
		return err
	}
	var (
		order    orders.FollowTargets
		known    string
		changes  int
		noted    time.Time
		gathered results
		running  sync.WaitGroup
	)
	for next := time.Now(); !store.Exists(endFile) && !isFull(file); {
		if text := store.Text(orderFile); text != known || known == "" {
			// Attempts that run have their own copy of a target.
			if order = (orders.FollowTargets{}); json.Unmarshal([]byte(text), &order) != nil {
				return errors.New("the probe's order is gone")
			}
			known, changes, noted = text, changes+1, time.Time{}
		}
		if time.Since(noted) > time.Second {
			flows.NoteProbed(changes, order.Targets...)
			noted = time.Now()
		}
		limit := milliseconds(order.AttemptMs)
		for _, target := range order.Targets {
			running.Go(func() { gathered.add(attempt(target, limit, false)) })
		}
		// A node that is too slow skips rounds. Otherwise they would pile up.
		if next = next.Add(milliseconds(order.IntervalMs)); time.Until(next) <= 0 {
			next = time.Now().Add(20 * time.Millisecond)
		}
		select {
		case <-stopped:
			return gathered.moveTo(file)
		case <-time.After(time.Until(next)):
		}
		// A disk may have room again later.
		_ = gathered.moveTo(file)
	}
	running.Wait()
	return gathered.moveTo(file)
}
