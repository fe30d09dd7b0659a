// Package baseline reads signs of trouble with a node's rules. It changes nothing.
package baseline

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
)

// Node carries out the requests.
type Node struct{}

// msPerCPUMs limits the sampling to 2 % of a core.
const msPerCPUMs = 50

// How reject-counters.awk ends for rules of a form that it does not know, and for a table that has a chain twice.
const isUnknown, isTorn = 65, 75

var errTorn = errors.New("the table changed while it was read")

type saver struct{ set, program string }

func (one saver) read(reduce string) (string, error) {
	var said bytes.Buffer
	save, awk := exec.Command(one.program, "-c", "-t", "filter"), exec.Command("awk", "-v", "set="+one.set, reduce)
	table, err := save.StdoutPipe()
	awk.Stdin, save.Stderr = table, &said
	if err == nil {
		err = save.Start()
	}
	if err != nil {
		return "", fmt.Errorf("running %s: %w", one.program, err)
	}
	state, err := awk.Output()
	// Otherwise a saver would wait for an awk that has ended.
	table.Close()
	if err := save.Wait(); err != nil {
		return "", fmt.Errorf("%w: %s", err, bytes.TrimSpace(said.Bytes()))
	}
	switch awk.ProcessState.ExitCode() {
	case isTorn:
		return "", errTorn
	case isUnknown:
		return "", errors.New("kube-router's rules have a form that this release of migrate does not know")
	}
	return string(state), errs.Wrap(err, "running awk")
}

func readAll(savers []saver, reduce string) (state string, err error) {
	for _, one := range savers {
		own, err := one.read(reduce)
		if err != nil {
			return "", err
		}
		state += own
	}
	return state, nil
}

func findSavers(script string) (savers []saver, err error) {
	if _, err := exec.LookPath("awk"); err != nil {
		return nil, errors.New("awk is missing")
	}
	said, err := exec.Command("sh", "-c", script).Output()
	for line := range strings.Lines(string(said)) {
		set, program, _ := strings.Cut(strings.TrimSpace(line), " ")
		savers = append(savers, saver{set, program})
	}
	if err == nil && len(savers) == 0 {
		return nil, errors.New("no iptables-save, and none that came with K3s")
	}
	return savers, errs.Wrap(err, "looking for iptables-save")
}

// cpuMs returns the CPU time of this process, and of those that it has run.
func cpuMs() (ms int) {
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var usage unix.Rusage
		_ = unix.Getrusage(who, &usage) //nolint:errcheck // it fails only for wrong arguments
		ms += int((usage.Utime.Nano() + usage.Stime.Nano()) / 1e6)
	}
	return ms
}

func nowMs() int { return int(time.Now().UnixMilli()) }

// SampleRejects samples the filter tables: at most once a second, and less often where that costs much.
func (Node) SampleRejects(request requests.SampleRejects) (answer requests.SampleRejectsAnswer, _ error) {
	answer.BeginMs = nowMs()
	savers, err := findSavers(request.Savers)
	if err != nil {
		return answer, err
	}
	var last *string
	for {
		atMs, beforeMs := nowMs(), answer.CPUMs
		state, err := readAll(savers, request.Reduce)
		switch {
		case errors.Is(err, errTorn):
			// The next sample has its packets, unless a sync comes first.
		case err != nil:
			answer.Failures = append(answer.Failures, fmt.Sprintf("%.100s", err))
		case last != nil && state == *last:
			answer.Samples = append(answer.Samples, requests.Sample{AtMs: atMs})
		default:
			if last == nil && state != "" {
				// The other rule sets have nothing of kube-router's. The next request reads them again.
				savers = slices.DeleteFunc(savers, func(one saver) bool { return !strings.Contains(state, "G "+one.set+" ") })
			}
			last = &state
			answer.Samples = append(answer.Samples, requests.Sample{AtMs: atMs, State: last})
		}
		answer.CPUMs = cpuMs()
		costMs := answer.CPUMs - beforeMs
		// The limit holds for this sample, and for all since the first request with the next one.
		wholeMs := answer.BeginMs - request.SinceMs + msPerCPUMs*(request.SpentMs+answer.CPUMs+costMs)
		if answer.DueMs = max(atMs+1000, atMs+msPerCPUMs*costMs, wholeMs); answer.DueMs-answer.BeginMs >= request.LengthMs {
			answer.EndMs = nowMs()
			return answer, nil
		}
		time.Sleep(time.Duration(answer.DueMs-nowMs()) * time.Millisecond)
	}
}
