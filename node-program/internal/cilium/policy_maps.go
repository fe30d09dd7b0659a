package cilium

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// awaitPolicies waits until every endpoint is ready, and policies are in force on some endpoint or on none.
func awaitPolicies(isInForce bool) (err error) {
	for range 30 {
		var lines []string
		lines, err = Debug("endpoint list")
		isBusy, isOn := err != nil, false
		for _, line := range lines {
			if line = strings.TrimRight(line, " \t"); line != "" && line[0] >= '0' && line[0] <= '9' {
				isBusy = isBusy || !strings.HasSuffix(line, " ready")
				isOn = isOn || strings.Contains(line, "Enabled") || strings.Contains(line, "Audit")
			}
		}
		if !isBusy && isOn == isInForce {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
	}
	return errors.Join(errors.New("policies are not in the expected state after 30 looks"), err)
}

// WritePoliciesAgain makes the agent write the policy maps of all pods. It knows only what it has written itself, so policies
// are switched off and on again, or on and off. For about two seconds everybody can reach these pods, or only who may.
func WritePoliciesAgain() error {
	pid, pidErr := agentPid()
	config, err := Debug("config")
	mode := regexp.MustCompile(`(?m)^PolicyEnforcement *: *(\w+)`).FindStringSubmatch(strings.Join(config, "\n"))
	if err := cmp.Or(pidErr, err); err != nil || mode == nil {
		return errors.Join(errors.New("no agent of Cilium tells whether it enforces policies"), err)
	}
	other, isInForce := "never", mode[1] != "never"
	if !isInForce {
		other = "default"
	}
	if err := awaitPolicies(isInForce); err != nil {
		return err
	}
	// It must not stay switched. The kubelet starts the agent again, with the mode of its configuration.
	restart := func() error {
		return errs.Wrap(errs.Ignore(unix.Kill(pid, unix.SIGKILL), unix.ESRCH), "ending the agent")
	}
	defer time.AfterFunc(2*time.Minute, func() { errs.Warn(restart()) }).Stop()
	_, switchErr := Debug("config PolicyEnforcement=" + other)
	if switchErr == nil {
		// Where no policy selects a pod of this node, none comes into force.
		errs.Warn(awaitPolicies(!isInForce))
	}
	if _, err = Debug("config PolicyEnforcement=" + mode[1]); err == nil {
		err = awaitPolicies(isInForce)
	}
	if err != nil {
		return errors.Join(switchErr, fmt.Errorf("the agent was restarted, because it did not switch back: %w", err), restart())
	}
	return switchErr
}
