package handover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

/*
 * When the notes of unprotected.go end. A pod's chain alone proves nothing: a sync lists the pods of each policy when it begins, and the
 * node's pods near its end. A pod whose address arrives in between gets a chain that allows everything, until the next sync
 * (kube-router 2.6.3, fullPolicySync). So a note ends when the chain leads to a policy, or the API has no policy for that direction.
 */

const (
	apiPatience = 2 * time.Second
	// nextSync is how long a chain that allows everything must last to be believed while the API can't be asked.
	// The sync that corrects a wrong one needs no API, and begins at once.
	nextSync = 15 * time.Second
)

// hadKubeRouter tells whether kube-router worked before the move. It returns ifUnknown for a move that has not noted that.
func (node *Node) hadKubeRouter(ifUnknown bool) bool {
	origin := struct{ HadKubeRouter bool }{ifUnknown}
	if text, err := os.ReadFile(filepath.Join(filepath.Dir(node.state.Folder), "origin.json")); err == nil {
		errs.Warn(errs.Wrap(json.Unmarshal(text, &origin), "reading origin.json"))
	}
	return origin.HadKubeRouter
}

// readRouterRules returns them by whether they are those of IPv6.
func (node *Node) readRouterRules() (map[bool]routerRules, error) {
	all := map[bool]routerRules{}
	for _, family := range node.settings.Families {
		text, err := kernel.FilterRules(family.Router.Is6())
		if err != nil {
			return nil, fmt.Errorf("reading kube-router's rules: %w", err)
		}
		all[family.Router.Is6()] = parseRouterRules(text)
	}
	return all, nil
}

// catchUp follows kube-router while it catches up with the pods.
type catchUp struct {
	*Node
	// allowsAllSince has the time at which a chain without a policy was first seen.
	allowsAllSince map[exposure]time.Time
	// foreign has the chain that the address had before kube-router could know the pod. It is that of a pod that has ended.
	foreign map[exposure]string
	// unbornAt has the last time at which the pod had not started.
	unbornAt map[exposure]time.Time
}

func (node *Node) catchUp() catchUp {
	return catchUp{node, map[exposure]time.Time{}, map[exposure]string{}, map[exposure]time.Time{}}
}

// waiting is an exposure that lasts.
type waiting struct {
	exposure
	pod pods.Pod
	// isUnborn: its containers have not started, as far as the API knows.
	isUnborn bool
	// isUnasked: its chain allows everything, and the API has not said whether that is right.
	isUnasked bool
}

// judge ends the exposures that it can, and returns the others. running may lack pods that are just starting.
// areUnborn: their containers are known not to have started, also if the API does not answer.
func (up catchUp) judge(all []exposure, running []pods.Pod, areUnborn bool) (left []waiting, err error) {
	// Rules that can't be read protect no pod.
	rules, rulesErr := up.readRouterRules()
	isEnforcing := up.hadKubeRouter(rules[false].hasStarted || rulesErr != nil)
	ctx, cancel := context.WithTimeout(context.Background(), apiPatience)
	defer cancel()
	api := up.policyReader(ctx)
	defer api.close()
	var ended []exposure
	err = errs.Each(all, func(one exposure) (err error) {
		lasts, entry := false, waiting{exposure: one, isUnborn: areUnborn}
		switch at := slices.IndexFunc(running, func(pod pods.Pod) bool { return pod.ID == one.sandbox }); {
		case !isEnforcing:
		case at < 0:
			entry.isUnborn = true
			lasts, err = up.isStarting(one.sandbox)
		default:
			entry.pod = running[at]
			lasts = up.lasts(&entry, rules[one.address.Is6()], api)
		}
		if entry.isUnborn {
			up.unbornAt[one] = time.Now()
		}
		if lasts || err != nil {
			left = append(left, entry)
		} else {
			ended = append(ended, one)
			delete(up.allowsAllSince, one)
			delete(up.foreign, one)
			delete(up.unbornAt, one)
		}
		return err
	})
	return left, errors.Join(rulesErr, err, up.forget(ended))
}

// isStarting is for a pod that containerd has not noted. Our plugin hears of a pod's end only while it is in the configuration.
func (node *Node) isStarting(sandbox string) (bool, error) {
	hasStarted, startedErr := store.Exists(filepath.Join(node.state.Started, sandbox))
	isAdopting, err := store.Exists(node.state.Conflist)
	return hasStarted && isAdopting, errors.Join(startedErr, err)
}

// lasts also notes in the entry why.
func (up catchUp) lasts(entry *waiting, rules routerRules, api *policyReader) bool {
	one := entry.exposure
	chain, isRestricted := rules.of(one)
	hasPolicy, isUnborn, err := api.ask(entry.pod, one.direction)
	if entry.isUnborn = entry.isUnborn || isUnborn; entry.isUnborn {
		up.foreign[one] = chain
	}
	hasChain := chain != "" && chain != up.foreign[one]
	if hasChain && isRestricted {
		return false
	}
	if hasChain && up.allowsAllSince[one].IsZero() {
		up.allowsAllSince[one] = time.Now()
	}
	if err != nil {
		entry.isUnasked = hasChain
		return !hasChain || time.Since(up.allowsAllSince[one]) < nextSync
	}
	return hasPolicy
}

// policyReader asks the API for one round, and for nothing twice.
type policyReader struct {
	ctx      context.Context
	api      decision.API
	openErr  error
	policies map[string][]decision.Policy
	pods     map[string]decision.Pod
}

func (node *Node) policyReader(ctx context.Context) *policyReader {
	api, err := node.keys.OpenAsKubeRouter()
	return &policyReader{ctx, api, err, map[string][]decision.Policy{}, map[string]decision.Pod{}}
}

func (reader *policyReader) close() {
	if reader.openErr == nil {
		reader.api.Close()
	}
}

func (reader *policyReader) ask(pod pods.Pod, direction decision.Direction) (hasPolicy, isUnborn bool, err error) {
	if reader.openErr != nil {
		return false, false, reader.openErr
	}
	policies, isKnown := reader.policies[pod.Namespace]
	if !isKnown {
		if policies, err = reader.api.Policies(reader.ctx, pod.Namespace); err != nil {
			return false, false, err
		}
		reader.policies[pod.Namespace] = policies
	}
	if len(policies) == 0 {
		return false, false, nil
	}
	object, isKnown := reader.pods[pod.ID]
	if !isKnown {
		if object, err = reader.api.Pod(reader.ctx, pod.Namespace, pod.Name); err != nil {
			return false, false, err
		}
		reader.pods[pod.ID] = object
	}
	restricts := func(policy decision.Policy) bool { return policy.Restricts(object, direction) }
	return slices.ContainsFunc(policies, restricts), object.Status.PodIP == "", nil
}

// round judges all notes. Whatever fails, it opens the pods when their time is up.
func (up catchUp) round() (left []waiting, err error) {
	// The notes come first: a pod is noted before containerd knows it.
	all, notesErr := up.exposures()
	if len(all) == 0 {
		return nil, errors.Join(notesErr, up.forget(nil))
	}
	running, err := pods.List()
	if err == nil {
		left, err = up.judge(all, running, false)
	}
	var names []string
	for _, one := range left {
		// kube-router has not had its time for a pod that has just started. That one starts on flannel as any pod does.
		if time.Since(up.unbornAt[one.exposure]) >= nextSync {
			names = append(names, one.pod.String())
		}
	}
	return left, errors.Join(notesErr, err, up.openOverdue(slices.Compact(names)))
}

// followKubeRouter is the keeper's part. It sleeps while no pod is noted, and in the commit.
func (node *Node) followKubeRouter(noted bell) {
	for up, logged := node.catchUp(), ""; ; {
		began := time.Now()
		var left []waiting
		isCommitted, err := store.Exists(node.state.Committed)
		if isCommitted {
			err = node.forget(nil)
		} else if err == nil {
			left, err = up.round()
		}
		if len(left) == 0 && err == nil {
			<-noted
			continue
		}
		if err != nil && err.Error() != logged {
			logged = err.Error()
			logs.Warning.Printf("%s", logged)
		}
		// Only a pod that is closed waits for this. kube-router needs the CPU too.
		pause := time.Second
		if closed, closedErr := node.closed(); len(closed) > 0 && cmp.Or(err, closedErr) == nil {
			pause = 100 * time.Millisecond
		}
		time.Sleep(min(max(pause, 2*time.Since(began)), 3*time.Second))
	}
}

// protectNew notes a pod that is starting. One that is closed, and has no policy, is open again before its containers run.
func (node *Node) protectNew(pod pods.Pod) error {
	isClosed, err := node.noteUnprotected(pod)
	if isClosed && err == nil {
		// The keeper tries again.
		_, judgeErr := node.catchUp().judge(exposuresOf(pod), []pods.Pod{pod}, true)
		errs.Warn(judgeErr)
	}
	return err
}

// protectRunning notes all pods when kube-router has returned. Before its first sync, a switch would close every pod with a policy.
func (node *Node) protectRunning() error {
	rules, rulesErr := node.readRouterRules()
	running, listErr := pods.List()
	if err := errors.Join(rulesErr, listErr); err != nil {
		return err
	}
	if !rules[false].hasSynced && node.hadKubeRouter(rules[false].hasStarted) {
		return errors.New("kube-router has not finished its first sync")
	}
	if _, err := node.noteUnprotected(running...); err != nil {
		return err
	}
	// A slow API must not get a pod closed that has no policy.
	for up, limit := node.catchUp(), time.Now().Add(nextSync+2*apiPatience); ; time.Sleep(250 * time.Millisecond) {
		left, err := up.round()
		if err != nil || time.Now().After(limit) || !slices.ContainsFunc(left, func(one waiting) bool { return one.isUnasked }) {
			return err
		}
	}
}

// awaitOpen waits until no pod is closed, because the keeper goes next. That takes closesFor at most.
func (node *Node) awaitOpen() error {
	for up, limit := node.catchUp(), time.Now().Add(closesFor); ; time.Sleep(250 * time.Millisecond) {
		if closed, err := node.closed(); len(closed) == 0 {
			return err
		}
		isLast := time.Now().After(limit)
		if _, err := up.round(); isLast {
			return err
		}
	}
}
