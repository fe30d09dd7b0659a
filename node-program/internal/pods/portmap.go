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

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/store"
)

// UnderFlannelsName does MapPortsAgain if a pod has started without portmap.
func UnderFlannelsName() error {
	if files, err := store.Glob(withoutPortmap); len(files) == 0 {
		return err
	}
	return MapPortsAgain("cbr0")
}

// RestoreHostPorts does MapPortsAgain if portmap's rules are gone, as they are once Cilium has served the host ports.
func RestoreHostPorts() error {
	if hasRules, _ := (kernel.Rule{Table: "nat", Chain: "CNI-HOSTPORT-DNAT"}).Look(); hasRules {
		return nil
	}
	return MapPortsAgain("cbr0")
}

// withoutPortmap matches what containerd remembers of pods that started without portmap. A rollback to flannel finds pods by their network's name.
const withoutPortmap = results + "/cilium-*-eth0"

// MapPortsAgain makes every running pod one of this CNI network, with portmap's rules for its host ports.
func MapPortsAgain(network string) error {
	files, err := store.Glob(withoutPortmap)
	err = errors.Join(err, errs.Each(files, func(file string) error {
		renamed := filepath.Join(results, network+strings.TrimPrefix(filepath.Base(file), "cilium"))
		return errs.Ignore(os.Rename(file, renamed), fs.ErrNotExist)
	}))
	files, listErr := store.Glob(filepath.Join(results, network+"-*-eth0"))
	return errors.Join(err, listErr, errs.Each(files, func(file string) error {
		cached, err := os.ReadFile(file)
		pod, isPod := parse(cached)
		if !isPod {
			return store.IgnoreMissing(file, err)
		}
		isRunning, err := store.Exists(pod.Netns)
		if err != nil {
			return err
		}
		if !isRunning {
			// The pod has ended under the other name.
			return store.Remove(file)
		}
		return errs.Wrap(pod.mapPorts(network, cached), "portmap refuses %s", pod)
	}))
}

func (pod Pod) mapPorts(network string, cached []byte) error {
	type object = map[string]any
	var file struct {
		CapabilityArgs struct{ PortMappings []json.RawMessage }
		Result         Result
	}
	if err := json.Unmarshal(cached, &file); err != nil || len(file.CapabilityArgs.PortMappings) == 0 {
		return errs.Wrap(err, "reading its host ports")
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
	if err != nil {
		return fmt.Errorf("encoding its host ports: %w", err)
	}
	call := &invoke.Args{Command: "ADD", ContainerID: pod.ID, NetNS: pod.Netns, IfName: "eth0", Path: "/opt/cni/bin"}
	return errs.Wrap(invoke.ExecPluginWithoutResult(context.Background(), "/opt/cni/bin/portmap", configuration, call, nil), "running portmap")
}
