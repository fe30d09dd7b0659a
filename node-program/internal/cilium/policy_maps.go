package cilium

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// isInForce: on some endpoint. It waits until every endpoint is ready, too.
func awaitPolicies(isInForce bool) error {
	for range 30 {
		lines, err := Debug("endpoint list")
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
	return errors.New("policies are not in the expected state after 30 looks")
}

// WritePoliciesAgain makes the agent write the policy maps of all pods. It knows only what it has written itself, so policies
// are switched off and on again, or on and off. For about two seconds everybody can reach these pods, or only who may.
func WritePoliciesAgain() error {
	pid, absent := agentPid()
	config, err := Debug("config")
	mode := regexp.MustCompile(`(?m)^PolicyEnforcement *: *(\w+)`).FindStringSubmatch(strings.Join(config, "\n"))
	if absent != nil || err != nil || mode == nil {
		return errors.New("no agent of Cilium tells whether it enforces policies")
	}
	other, isInForce := "never", mode[1] != "never"
	if !isInForce {
		other = "default"
	}
	if err := awaitPolicies(isInForce); err != nil {
		return err
	}
	// It must not stay switched. The kubelet starts the agent again, with the mode of its configuration.
	restart := func() { _ = unix.Kill(pid, unix.SIGKILL) }
	defer time.AfterFunc(2*time.Minute, restart).Stop()
	_, _ = Debug("config PolicyEnforcement=" + other)
	_ = awaitPolicies(!isInForce)
	if _, err = Debug("config PolicyEnforcement=" + mode[1]); err == nil {
		err = awaitPolicies(isInForce)
	}
	if err != nil {
		restart()
		return fmt.Errorf("the agent was restarted, because it did not switch back: %w", err)
	}
	return nil
}
