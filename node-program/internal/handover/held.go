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
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/store"
)

// How a new pod waits in our CNI plugin. hold.go has the orders that release it.

const (
	// held has a file for each sandbox that our plugin has looked at. It is empty unless the pod waits for migrate.
	held = store.Live + "/held"
	// longestEnded has the longest wait, in ms, that has ended since migrate last asked.
	longestEnded = store.Live + "/longest-wait"

	lookEvery = 250 * time.Millisecond
	// The last resort, at half the time that the kubelet allows. A static pod may never be in the API, and an agent may never come back.
	longestWaitMs = 120_000
	// When its CNI configuration changes, containerd waits for all calls of plugins, and the kubelet's requests for its status
	// wait behind that (the lock of go-cni). The kubelet asks every 5 s, and reports the node NotReady 30 s after the last answer.
	reloadPatience = 15 * time.Second
)

// errReloadWaits fails the sandbox. The kubelet then makes another, and the pod waits on.
var errReloadWaits = errors.New("the pod waits until Cilium knows it, and containerd must first read its new CNI configuration")

func readIfThere(path string) (string, error) {
	text, err := os.ReadFile(path)
	return strings.TrimSpace(string(text)), kernel.Ignore(err, fs.ErrNotExist)
}

// readNumber is 0 for a file that does not exist.
func readNumber(path string) (int, error) {
	text, err := readIfThere(path)
	if text == "" {
		return 0, err
	}
	number, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("reading %s: %w", path, err)
	}
	return number, nil
}

// heldPod is a file in held: ADDRESS SINCE_MS NAMESPACE.
type heldPod struct {
	file      string
	address   netip.Addr
	sinceMs   int
	namespace string
}

func (pod heldPod) release() error { return kernel.Ignore(os.Truncate(pod.file, 0), fs.ErrNotExist) }

// listHeld needs store.Holding.
func listHeld() (all []heldPod, err error) {
	entries, err := os.ReadDir(held)
	if err != nil {
		return nil, kernel.Ignore(err, fs.ErrNotExist)
	}
	for _, entry := range entries {
		pod := heldPod{file: filepath.Join(held, entry.Name()), sinceMs: store.UptimeMs()}
		text, err := readIfThere(pod.file)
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
		if store.UptimeMs() < pod.sinceMs+longestWaitMs {
			all = append(all, pod)
		}
	}
	return all, nil
}

// podWait is the wait of one sandbox.
type podWait struct {
	pods.Pod
	// The folder from which containerd has read the configuration of this call.
	networks string
	// When containerd made the pod's network namespace, just before it called the first plugin.
	called time.Time
	// The uptime of that, for the pod's first sandbox.
	sinceMs int
	// The first change in networks that was seen since the call. Zero: none.
	changed time.Time
}

// earlier has sinceMs from one sandbox of the pod to the next.
func (wait *podWait) earlier() string {
	return fmt.Sprintf("%s/waits-since-%x", store.Live, sha256.Sum256([]byte(wait.UID)))
}

// waitUntilKnown keeps a pod from starting while an agent does not know it. Such a pod would pass the kubelet's probes, while that
// agent's node drops its packets. The plugin may be called twice for one sandbox: by Cilium's configuration, and by the drop-in.
func waitUntilKnown(pod pods.Pod, networks string) error {
	file := filepath.Join(held, pod.ID)
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	netns, err := os.Stat(pod.Netns)
	if err != nil {
		return err
	}
	wait := &podWait{Pod: pod, networks: networks, called: netns.ModTime()}
	if wait.sinceMs, err = readNumber(wait.earlier()); err != nil {
		return err
	} else if wait.sinceMs == 0 {
		wait.sinceMs = store.UptimeMs() - max(0, int(time.Since(wait.called).Milliseconds()))
	}
	err = kernel.InOrder(wait.forOwnAgent, func() error { return wait.forMigrate(file) })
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
	err := store.Holding.During(func() error {
		if err := os.MkdirAll(held, 0o700); err != nil {
			return err
		}
		return os.WriteFile(file, fmt.Appendln(nil, wait.Addresses[0], wait.sinceMs, wait.Namespace), 0o600)
	})
	if err != nil {
		return err
	}
	err = wait.while(func() (bool, error) {
		untilMs, err := readNumber(holdsUntil)
		if err != nil || store.UptimeMs() >= untilMs {
			return false, err
		}
		text, err := readIfThere(file)
		return text != "", err
	})
	return errors.Join(err, heldPod{file: file}.release())
}

func (wait *podWait) while(isUnknown func() (bool, error)) error {
	for ; store.Network() == orders.Cilium && store.UptimeMs() < wait.sinceMs+longestWaitMs; time.Sleep(lookEvery) {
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

// firstChange is the earliest time of a change in the folder after this one that it still shows, or zero.
func firstChange(folder string, after time.Time) (first time.Time, err error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return first, kernel.Ignore(err, fs.ErrNotExist)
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
	if !store.Exists(store.Committed) {
		return nil
	}
	return store.Holding.During(func() error {
		longestMs, err := readNumber(longestEnded)
		return errors.Join(err, store.Save(longestEnded, max(longestMs, store.UptimeMs()-wait.sinceMs)))
	})
}
