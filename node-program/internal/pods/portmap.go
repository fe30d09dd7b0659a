package pods

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/containernetworking/cni/pkg/invoke"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// MapPortsAgain makes every running pod one of this CNI network, with portmap's rules for its host ports.
func MapPortsAgain(network string) error {
	// What containerd remembers of pods that started without portmap. A rollback to flannel finds pods by this name.
	files, _ := filepath.Glob(results + "/cilium-*-eth0")
	for _, file := range files {
		renamed := filepath.Join(results, network+strings.TrimPrefix(filepath.Base(file), "cilium"))
		if err := kernel.Ignore(os.Rename(file, renamed), fs.ErrNotExist); err != nil {
			return err
		}
	}
	files, _ = filepath.Glob(filepath.Join(results, network+"-*-eth0"))
	for _, file := range files {
		cached, _ := os.ReadFile(file)
		pod, isPod := parse(cached)
		if isPod && !store.Exists(pod.Netns) {
			// The pod has ended under the other name.
			if err := store.Remove(file); err != nil {
				return err
			}
		} else if isPod {
			if err := pod.mapPorts(network, cached); err != nil {
				return fmt.Errorf("portmap refuses %s: %w", pod, err)
			}
		}
	}
	return nil
}

func (pod Pod) mapPorts(network string, cached []byte) error {
	type object = map[string]any
	var file struct {
		CapabilityArgs struct{ PortMappings []json.RawMessage }
		Result         Result
	}
	if err := json.Unmarshal(cached, &file); err != nil || len(file.CapabilityArgs.PortMappings) == 0 {
		return err
	}
	var ips []object
	for _, ip := range file.Result.IPs {
		ips = append(ips, object{"address": ip.Address, "version": map[bool]string{true: "4", false: "6"}[ip.Address.Addr().Is4()]})
	}
	configuration, err := json.Marshal(object{
		"cniVersion": "0.3.1", "name": network, "type": "portmap",
		"runtimeConfig": object{"portMappings": file.CapabilityArgs.PortMappings},
		"prevResult":    object{"cniVersion": "0.3.1", "ips": ips},
	})
	call := &invoke.Args{Command: "ADD", ContainerID: pod.ID, NetNS: pod.Netns, IfName: "eth0", Path: "/opt/cni/bin"}
	return errors.Join(err, invoke.ExecPluginWithoutResult(context.Background(), "/opt/cni/bin/portmap", configuration, call, nil))
}
