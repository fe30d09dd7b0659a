// Package pods gives a running pod a Cilium endpoint on the veth that flannel made, and takes it back.
package pods

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

const results = "/var/lib/cni/results"

// Pod is a sandbox with a network of its own.
type Pod struct {
	ID, Netns            string
	Namespace, Name, UID string
	// Addresses has that of IPv4 first.
	Addresses []netip.Addr
}

// Lxc returns the name that Cilium's plugin would give the node's end of its veth. Cilium's iptables rules go by that.
func (pod Pod) Lxc() string {
	return fmt.Sprintf("lxc%x", sha256.Sum256([]byte(pod.ID+":eth0")))[:15]
}

func (pod Pod) String() string { return pod.Namespace + "/" + pod.Name }

func resultOf(id string) string { return results + "/cbr0-" + id + "-eth0" }

// Result is what we read of a CNI result.
type Result struct {
	Interfaces []struct{ Sandbox string }
	IPs        []struct{ Address netip.Prefix }
}

// Addresses returns the first of each family.
func (result Result) Addresses() (addresses []netip.Addr) {
	for _, ip := range result.IPs {
		addresses = append(addresses, ip.Address.Addr())
	}
	slices.SortStableFunc(addresses, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return slices.CompactFunc(addresses, func(a, b netip.Addr) bool { return a.BitLen() == b.BitLen() })
}

var sandboxID = regexp.MustCompile(`^[-A-Za-z0-9]+$`)

// parse reads what libcni has cached. A file that is half written, or has no address, is no pod.
func parse(cached []byte) (pod Pod, isPod bool) {
	var file struct {
		ContainerID string
		CNIArgs     [][2]string
		Result      Result
	}
	if json.Unmarshal(cached, &file) != nil {
		return pod, false
	}
	arguments := map[string]string{}
	for _, pair := range file.CNIArgs {
		arguments[pair[0]] = pair[1]
	}
	pod = Pod{
		ID: file.ContainerID, Addresses: file.Result.Addresses(),
		Namespace: arguments["K8S_POD_NAMESPACE"], Name: arguments["K8S_POD_NAME"], UID: arguments["K8S_POD_UID"],
	}
	for _, one := range file.Result.Interfaces {
		if pod.Netns == "" {
			pod.Netns = one.Sandbox
		}
	}
	return pod, sandboxID.MatchString(pod.ID) && pod.Netns != "" && pod.Name != "" && len(pod.Addresses) > 0
}

// read reads one of containerd's files. One that has gone meanwhile is no pod.
func read(file string) (pod Pod, isPod bool, err error) {
	cached, err := os.ReadFile(file)
	if err != nil {
		return pod, false, store.IgnoreMissing(file, err)
	}
	pod, isPod = parse(cached)
	return pod, isPod, nil
}

// readRunning reads one of containerd's files. One whose network namespace has gone is no pod.
func readRunning(file string) (pod Pod, isPod bool, err error) {
	if pod, isPod, err = read(file); isPod {
		isPod, err = store.Exists(pod.Netns)
	}
	return pod, isPod, err
}

// List lists the running pods, by what containerd remembers of their networks. With an error, it returns those that it could read.
func List() (all []Pod, err error) {
	files, err := store.Glob(resultOf("*"))
	err = errors.Join(err, errs.Each(files, func(file string) error {
		pod, isPod, err := readRunning(file)
		if isPod {
			all = append(all, pod)
		}
		return err
	}))
	return all, errs.Wrap(err, "listing the pods")
}

// Each works on four pods at a time, as many as the agent builds. Its error has one line for each pod that failed.
func Each(work func(Pod) error) error {
	all, err := List()
	failures := make([]error, len(all))
	places := make(chan struct{}, 4)
	var workers sync.WaitGroup
	for at, pod := range all {
		places <- struct{}{}
		workers.Go(func() {
			if err := work(pod); err != nil {
				failures[at] = fmt.Errorf("%s: %s", pod, errs.OneLine(err))
			}
			<-places
		})
	}
	workers.Wait()
	return errors.Join(err, errors.Join(failures...))
}
