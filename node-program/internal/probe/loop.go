package probe

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

// The files of a probe's folder. src/traffic/probes/attempts.ts reads the results.
const (
	requestFile, beganFile, resultsFile, endFile = "order", "began", "results", "end"
	mostResultBytes                              = 64 << 20
)

// FollowTargets starts the probe, or gives it new targets, and returns when it runs.
// It replaces one of a release in shell, and keeps the results.
func (Node) FollowTargets(request requests.FollowTargets) (nothing, error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nothing{}, fmt.Errorf("encoding the request: %w", err)
	}
	if err := errors.Join(os.MkdirAll(request.Folder, 0o700), store.Save(filepath.Join(request.Folder, requestFile), string(text))); err != nil {
		return nothing{}, err
	}
	unit, began := service.Unit(request.Unit+".service"), filepath.Join(request.Folder, beganFile)
	isActive, err := unit.IsActive()
	if isActive {
		if hasBegun, err := store.Exists(began); hasBegun || err != nil {
			return nothing{}, err
		}
		err = unit.Stop()
	}
	if err != nil {
		return nothing{}, err
	}
	return nothing{}, errs.InOrder(
		func() error { return store.Remove(began) },
		func() error {
			return unit.Run("probe", request.Folder, fmt.Sprintf("--property=RuntimeMaxSec=%dms", request.LifetimeMs))
		},
		func() error {
			for until := time.Now().Add(15 * time.Second); time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
				if hasBegun, err := store.Exists(began); hasBegun || err != nil {
					return err
				}
			}
			return fmt.Errorf("the probe does not start: journalctl -u %s", unit)
		},
	)
}

// FinishProbe lets no new attempt begin, and waits for the others.
func (Node) FinishProbe(request requests.FinishProbe) (nothing, error) {
	if err := os.WriteFile(filepath.Join(request.Folder, endFile), nil, 0o600); err != nil {
		return nothing{}, errs.Ignore(err, os.ErrNotExist)
	}
	for until := after(request.WithinMs); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		if isActive, err := service.Unit(request.Unit + ".service").IsActive(); !isActive {
			return nothing{}, err
		}
	}
	return nothing{}, nil
}

// results gathers the attempts of a round for one write.
type results struct {
	sync.Mutex
	lines []byte
}

func (all *results) add(one requests.Attempt) {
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

// isOver tells whether the probe must end, or its file is full. While that can't be read, it goes on: systemd ends it in time.
func isOver(results *os.File) bool {
	mustEnd, endErr := store.Exists(endFile)
	status, err := results.Stat()
	errs.Warn(errors.Join(endErr, err))
	return mustEnd || err == nil && status.Size() >= mostResultBytes
}

// Loop runs the probe's unit. At its end, it waits for the attempts that have begun: the slowest are those that fail.
func Loop() error {
	stopped := service.Stopped()
	file, err := os.OpenFile(resultsFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := os.WriteFile(beganFile, nil, 0o600); err != nil {
		return err
	}
	var (
		request  requests.FollowTargets
		known    string
		changes  int
		noted    time.Time
		gathered results
		running  sync.WaitGroup
	)
	for next := time.Now(); !isOver(file); {
		if text, err := store.Text(requestFile); err != nil && known != "" {
			// It goes on with the targets that it has.
			errs.Warn(err)
		} else if text != known || known == "" {
			// Attempts that run have their own copy of a target.
			if request = (requests.FollowTargets{}); json.Unmarshal([]byte(text), &request) != nil {
				return cmp.Or(err, errors.New("the probe's request is gone"))
			}
			known, changes, noted = text, changes+1, time.Time{}
		}
		if time.Since(noted) > time.Second {
			flows.NoteProbed(changes, request.Targets...)
			noted = time.Now()
		}
		limit := milliseconds(request.AttemptMs)
		for _, target := range request.Targets {
			running.Go(func() { gathered.add(attempt(target, limit, false)) })
		}
		// A node that is too slow skips rounds. Otherwise they would pile up.
		if next = next.Add(milliseconds(request.IntervalMs)); time.Until(next) <= 0 {
			next = time.Now().Add(20 * time.Millisecond)
		}
		select {
		case <-stopped:
			return gathered.moveTo(file)
		case <-time.After(time.Until(next)):
		}
		// A disk may have room again later.
		errs.Warn(gathered.moveTo(file))
	}
	running.Wait()
	return gathered.moveTo(file)
}
