package pods

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

const (
	leases = "/var/lib/cni/networks/cbr0"
	// delegations has a file for each pod. With that, flannel's plugin frees a pod's address when the pod ends.
	delegations = "/var/lib/cni/flannel"
)

func holderOf(lease string) (string, error) {
	text, err := store.Text(lease)
	id, _, _ := strings.Cut(text, "\r")
	return id, err
}

func isAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil
}

// freeIfEnded removes a lease whose pod is known to have ended.
func freeIfEnded(state store.State, lease string) error {
	id, err := holderOf(lease)
	// host-local may be writing an empty one just now.
	if !sandboxID.MatchString(id) {
		return err
	}
	for _, sign := range []string{resultOf(id), filepath.Join(state.Started, id)} {
		if isThere, err := store.Exists(sign); isThere || err != nil {
			return err
		}
	}
	return store.Remove(lease, filepath.Join(delegations, id))
}

// lease writes the files that flannel's plugin would have written for the pod.
func (pod Pod) lease(delegation []byte) error {
	err := errs.Each(pod.Addresses, func(address netip.Addr) error {
		lease := filepath.Join(leases, address.String())
		if holder, err := holderOf(lease); holder == pod.ID || err != nil {
			return err
		}
		// host-local gives out no address that has a file, so an empty one is enough on a full disk. It never frees that address.
		if err := os.WriteFile(lease, nil, 0o600); err != nil {
			return err
		}
		return errs.UnlessFull(os.WriteFile(lease, []byte(pod.ID+"\r\neth0"), 0o600))
	})
	file := filepath.Join(delegations, pod.ID)
	if isThere, lookErr := store.Exists(file); isThere || lookErr != nil {
		return errors.Join(err, lookErr)
	}
	if writeErr := os.WriteFile(file, delegation, 0o600); writeErr != nil {
		// Half a file would pass for a whole one the next time.
		return errors.Join(err, errs.UnlessFull(writeErr), store.Remove(file))
	}
	return err
}

// SyncLeases tells flannel's IPAM of the pods that started and ended while Cilium's gave out the addresses.
func SyncLeases(state store.State, settings requests.Settings) error {
	if err := errors.Join(os.MkdirAll(leases, 0o700), os.MkdirAll(delegations, 0o700)); err != nil {
		return err
	}
	files, err := os.ReadDir(leases)
	for _, file := range files {
		if isAddress(file.Name()) {
			err = errors.Join(err, freeIfEnded(state, filepath.Join(leases, file.Name())))
		}
	}
	var ranges []string
	for _, family := range settings.Families {
		ranges = append(ranges, fmt.Sprintf(`[{"subnet":"%s"}]`, family.Own))
	}
	delegation := fmt.Appendf(nil, `{"cniVersion":"1.0.0","name":"cbr0","type":"bridge","ipam":{"type":"host-local","ranges":[%s]}}`,
		strings.Join(ranges, ","))
	running, listErr := List()
	err = errors.Join(err, listErr, errs.Each(running, func(pod Pod) error { return pod.lease(delegation) }))
	return errs.Wrap(err, "updating flannel's leases")
}
