package pods

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

const (
	leases = "/var/lib/cni/networks/cbr0"
	// With its file there, flannel's plugin frees a pod's address when the pod ends.
	delegations = "/var/lib/cni/flannel"
)

func holderOf(lease string) string {
	id, _, _ := strings.Cut(store.Text(lease), "\r")
	return id
}

// SyncLeases tells flannel's IPAM of the pods that started and ended while Cilium's gave out the addresses.
func SyncLeases(settings orders.Settings) error {
	if err := errors.Join(os.MkdirAll(leases, 0o700), os.MkdirAll(delegations, 0o700)); err != nil {
		return err
	}
	files, err := os.ReadDir(leases)
	for _, file := range files {
		lease := filepath.Join(leases, file.Name())
		id := holderOf(lease)
		// host-local may be writing an empty one just now.
		if _, other := netip.ParseAddr(file.Name()); other != nil || !sandboxID.MatchString(id) {
			continue
		}
		if !store.Exists(resultOf(id)) && !store.Exists(filepath.Join(store.Started, id)) {
			err = errors.Join(err, store.Remove(lease, filepath.Join(delegations, id)))
		}
	}
	var ranges []string
	for _, family := range settings.Families {
		ranges = append(ranges, fmt.Sprintf(`[{"subnet":"%s"}]`, family.Own))
	}
	delegation := fmt.Appendf(nil, `{"cniVersion":"1.0.0","name":"cbr0","type":"bridge","ipam":{"type":"host-local","ranges":[%s]}}`,
		strings.Join(ranges, ","))
	for _, pod := range List() {
		for _, address := range pod.Addresses {
			if lease := filepath.Join(leases, address.String()); holderOf(lease) != pod.ID {
				err = errors.Join(err, os.WriteFile(lease, []byte(pod.ID+"\r\neth0"), 0o600))
			}
		}
		if file := filepath.Join(delegations, pod.ID); !store.Exists(file) {
			err = errors.Join(err, os.WriteFile(file, delegation, 0o600))
		}
	}
	return err
}
