package handover

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// How a new pod waits in our CNI plugin. hold.go has the requests that release it.

const (
	lookEvery = 250 * time.Millisecond
	// longestWaitMs is the last resort, at half the time that the kubelet allows. A static pod may never be in the API, and an agent may never come back.
	longestWaitMs = 120_000
	// reloadPatience limits a wait during a reload.
	// When its CNI configuration changes, containerd waits for all calls of plugins, and the kubelet's requests for its status
	// wait behind that (the lock of go-cni). The kubelet asks every 5 s, and reports the node NotReady 30 s after the last answer.
	reloadPatience = 15 * time.Second
)

// errReloadWaits fails the sandbox. The kubelet then makes another, and the pod waits on.
var errReloadWaits = errors.New("the pod waits until Cilium knows it, and containerd must first read its new CNI configuration")

// heldPod is a file in held: ADDRESS SINCE_MS NAMESPACE.
type heldPod struct {
	file      string
	address   netip.Addr
	sinceMs   int
	namespace string
}

func (pod heldPod) release() error { return errs.Ignore(os.Truncate(pod.file, 0), fs.ErrNotExist) }

// listHeld lists the pods that wait. It needs the lock Holding.
func (node *Node) listHeld() (all []heldPod, err error) {
	entries, err := os.ReadDir(node.state.Held)
	if err != nil {
		return nil, errs.Ignore(err, fs.ErrNotExist)
	}
	for _, entry := range entries {
		pod := heldPod{file: filepath.Join(node.state.Held, entry.Name()), sinceMs: node.clock.NowMs()}
		text, err := store.Text(pod.file)
		if err != nil {
			return nil, err
		}
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		pod.address, err = netip.ParseAddr(words[0])
		// Up to 0.18.0, the file had only the address.
		if err == nil && len(words) == 3 {
			pod.namespace = words[2]
			pod.sinceMs, err = strconv.Atoi(words[1])
		}
		if err != nil {
			return nil, fmt.Errorf("reading %s: %w", pod.file, err)
		}
		// The plugin may have been killed with containerd.
		if node.clock.NowMs() < pod.sinceMs+longestWaitMs {
			all = append(all, pod)
		}
	}
	return all, nil
}

// podWait is the wait of one sandbox.
type podWait struct {
	pods.Pod
	node *Node
	// The folder from which containerd has read the configuration of this call.
	networks string
	// When containerd made the pod's network namespace, just before it called the first plugin.
	called time.Time
	// The uptime of that, for the pod's first sandbox.
	sinceMs int
	// The first change in networks that was seen since the call. Zero: none.
	changed time.Time
}

// earlier returns the path of a file that has sinceMs from one sandbox of the pod to the next.
func (wait *podWait) earlier() string {
	return fmt.Sprintf("%s/waits-since-%x", wait.node.state.Live, sha256.Sum256([]byte(wait.UID)))
}

// waitUntilKnown keeps a pod from starting while an agent does not know it. Such a pod would pass the kubelet's probes, while that
// agent's node drops its packets. The plugin may be called twice for one sandbox: by Cilium's configuration, and by the drop-in.
func (node *Node) waitUntilKnown(pod pods.Pod, networks string) error {
	file := filepath.Join(node.state.Held, pod.ID)
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	netns, err := os.Stat(pod.Netns)
	if err != nil {
		return err
	}
	wait := &podWait{Pod: pod, node: node, networks: networks, called: netns.ModTime()}
	if wait.sinceMs, err = store.Number(wait.earlier()); err != nil {
		return err
	} else if wait.sinceMs == 0 {
		wait.sinceMs = node.clock.NowMs() - max(0, int(time.Since(wait.called).Milliseconds()))
	}
	err = errs.InOrder(wait.forOwnAgent, func() error { return wait.forMigrate(file) })
	if errors.Is(err, errReloadWaits) {
		return errors.Join(err, store.Save(wait.earlier(), wait.sinceMs))
	}
	return errors.Join(err, store.Remove(wait.earlier()), wait.record())
}

func (wait *podWait) forOwnAgent() error {
	isWaiting := false
	return wait.while(func() (bool, error) {
		// The commit may restart the agent meanwhile. Its last answer then stands.
		if isUnidentified, err := cilium.IsUnidentified(wait.ID); err == nil {
			isWaiting = isUnidentified
		}
		return isWaiting, nil
	})
}

func (wait *podWait) forMigrate(file string) error {
	err := wait.node.state.Holding.During(func() error {
		if err := os.MkdirAll(wait.node.state.Held, 0o700); err != nil {
			return err
		}
		return os.WriteFile(file, fmt.Appendln(nil, wait.Addresses[0], wait.sinceMs, wait.Namespace), 0o600)
	})
	if err != nil {
		return err
	}
	err = wait.while(func() (bool, error) {
		untilMs, err := store.Number(wait.node.state.HoldsUntil)
		if err != nil || wait.node.clock.NowMs() >= untilMs {
			return false, err
		}
		text, err := store.Text(file)
		return text != "", err
	})
	return errors.Join(err, heldPod{file: file}.release())
}

func (wait *podWait) while(isUnknown func() (bool, error)) error {
	for ; wait.node.clock.NowMs() < wait.sinceMs+longestWaitMs; time.Sleep(lookEvery) {
		if network, err := wait.node.state.Network(); network != requests.Cilium {
			return err
		}
		if mustWait, err := isUnknown(); err != nil || !mustWait {
			return err
		}
		if wait.changed.IsZero() {
			var err error
			if wait.changed, err = firstChange(wait.networks, wait.called); err != nil {
				return fmt.Errorf("looking for a new CNI configuration: %w", err)
			}
		}
		if !wait.changed.IsZero() && time.Since(wait.changed) > reloadPatience {
			return errReloadWaits
		}
	}
	return nil
}

// firstChange returns the earliest time of a change in the folder after this one that it still shows, or zero.
func firstChange(folder string, after time.Time) (first time.Time, err error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return first, errs.Ignore(err, fs.ErrNotExist)
	}
	paths := []string{folder}
	for _, entry := range entries {
		paths = append(paths, filepath.Join(folder, entry.Name()))
	}
	for _, path := range paths {
		info, err := os.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return first, err
		}
		// A time that lies ahead was written before the clock was set back.
		if at := info.ModTime(); at.After(after) && !at.After(time.Now()) && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first, nil
}

// record keeps the wait for migrate, which asks only in the commit.
func (wait *podWait) record() error {
	if isCommitted, err := store.Exists(wait.node.state.Committed); !isCommitted {
		return err
	}
	return wait.node.state.Holding.During(func() error {
		longestMs, err := store.Number(wait.node.state.LongestWait)
		return errors.Join(err, store.Save(wait.node.state.LongestWait, max(longestMs, wait.node.clock.NowMs()-wait.sinceMs)))
	})
}
