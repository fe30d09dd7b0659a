// Package faulttest runs the built program under each request, and makes one system call after the other fail.
// The program must then fail and say what it was doing, or leave the node and answer as it does without the fault.
package faulttest

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/nettest"
)

// scenario is one request on a node on which it has work to do.
type scenario struct {
	// name is that of the request or the job, and given is its JSON.
	name, given string
	// prepare brings the node to where it begins, from wherever a fault has left it. What begins with `ask ` is a request.
	prepare []string
	// shows must match a line that the request adds to the node's state or to its answer, or with "-" one that it removes.
	shows string
	// admits matches an answer that itself says that something is not known.
	admits string
	// mayDiffer matches the lines that the request promises only to try. If one differs, there must be a warning.
	mayDiffer string
}

// The variable has the path of the built program, for the processes of nettest.OnNode.
const builtAt = "FAULTTEST_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(isShell) != "" {
		panic(becomeShell())
	}
	m.Run()
}

func TestEveryRequestHasAScenario(t *testing.T) {
	generated, err := os.ReadFile("../requests/generated.go")
	nettest.Must(t, err)
	names := regexp.MustCompile(`"([a-z-]+)": +handle\(`).FindAllStringSubmatch(string(generated), -1)
	if len(names) == 0 || len(names) != strings.Count(string(generated), "handle(") {
		t.Fatalf("only %d requests were found", len(names))
	}
	all := slices.Concat(slices.Collect(maps.Values(scenarios))...)
	for _, name := range names {
		if !slices.ContainsFunc(all, func(one scenario) bool { return one.name == name[1] }) {
			t.Errorf("the request %s has no scenario: add one to scenarios_test.go", name[1])
		}
	}
}

// build builds the program, unless the process above has.
func build(t *testing.T) {
	nettest.NeedKernel(t)
	if os.Getenv(builtAt) != "" {
		return
	}
	built := t.TempDir() + "/program"
	command := exec.Command("go", "build", "-ldflags=-s -w", "-o", built, "../..")
	command.Env, command.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	nettest.Must(t, errors.Join(command.Run(), os.Setenv(builtAt, built)))
	t.Cleanup(func() { nettest.Must(t, os.Unsetenv(builtAt)) })
}

func TestNoRequestReportsASuccessThatItDidNotHave(t *testing.T) {
	build(t)
	for subject, all := range scenarios {
		t.Run(subject, func(t *testing.T) {
			nettest.OnNode(t, func() {
				node := startNode(t, os.Getenv(builtAt))
				for _, one := range all {
					node.tryFaults(one)
				}
			})
		})
	}
}

// outcome is how a run has ended.
type outcome struct {
	code           int
	answer, stderr string
	calls          []fault
}

func (node *node) run(one scenario, wanted fault) (ended outcome) {
	node.write("/run/test/given", one.given)
	ended.code, ended.calls = node.injector.run(fmt.Sprintf("cd /run/guard; %s %s </run/test/given >/run/test/answer 2>/run/test/stderr", program, one.name), wanted)
	ended.answer, ended.stderr = node.read("/run/test/answer"), node.read("/run/test/stderr")
	return ended
}

// changes returns the lines that only one of two texts has: with "-" those of the first, and with "+" those of the second.
func changes(before, after string) (lines []string) {
	for sign, texts := range map[string][2]string{"-": {before, after}, "+": {after, before}} {
		others := strings.Split(texts[1], "\n")
		for line := range strings.SplitSeq(texts[0], "\n") {
			if line != "" && !slices.Contains(others, line) {
				lines = append(lines, sign+line)
			}
		}
	}
	slices.Sort(lines)
	return lines
}

func matches(pattern string) func(string) bool {
	if pattern == "" {
		return func(string) bool { return false }
	}
	return regexp.MustCompile(pattern).MatchString
}

// The text of an injected error, with nothing before it.
var lacksContext = matches(`(?m)^(input/output error|cannot allocate memory|no buffer space available|too many open files)$`)

func (node *node) tryFaults(one scenario) {
	t := node.t
	node.prepare(one.prepare)
	before := node.state("")
	clean := node.run(one, fault{})
	wanted := node.state(clean.answer)
	if made := changes(before, wanted); clean.code != 0 || !slices.ContainsFunc(made, matches(one.shows)) {
		t.Errorf("%s without a fault: exit code %d, %q, and nothing shows %s in:\n%s", one.name, clean.code, clean.stderr, one.shows, strings.Join(made, "\n"))
		return
	}
	failures := 0
	for _, call := range clean.calls {
		node.prepare(one.prepare)
		ended := node.run(one, call)
		switch {
		// A guard reports on stdout.
		case ended.code == 0 && strings.Contains(ended.answer, "failed: "), ended.code == 0 && matches(one.admits)(ended.answer):
			failures++
		case ended.code == 1 && ended.stderr != "" && !lacksContext(ended.stderr):
			failures++
		case ended.code != 0:
			t.Errorf("%s with a fault in %v: exit code %d, %q", one.name, call, ended.code, ended.stderr)
		default:
			differing := changes(wanted, node.state(ended.answer))
			if ended.stderr != "" {
				differing = slices.DeleteFunc(differing, matches(one.mayDiffer))
			}
			if len(differing) > 0 {
				t.Errorf("%s with a fault in %v reports a success, warns of %q, and leaves:\n%s", one.name, call, ended.stderr, strings.Join(differing, "\n"))
			}
		}
	}
	if t.Logf("%s: %d faults, of which %d were reported", one.name, len(clean.calls), failures); failures == 0 {
		t.Errorf("%s has noticed no fault", one.name)
	}
	// The next scenario begins where this one ends.
	node.prepare(one.prepare)
	if ended := node.run(one, fault{}); ended.code != 0 {
		t.Fatalf("%s fails after the faults: %s", one.name, ended.stderr)
	}
}
