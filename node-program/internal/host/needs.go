package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

// A host may allow over SSH what it forbids a unit: by SELinux, AppArmor, or a drop-in for all services.

const stateFolder, unmetFile = "/var/lib/cni-migrate", "unmet"

// TryNeeds runs Needs as a guard and a keeper are run.
func (Node) TryNeeds(nothing) (answer requests.TryNeedsAnswer, err error) {
	if err := os.MkdirAll(stateFolder, 0o700); err != nil {
		return answer, err
	}
	folder, err := os.MkdirTemp(stateFolder, "needs-")
	if err != nil {
		return answer, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	unit := service.Unit("cni-migrate-" + filepath.Base(folder) + ".service")
	runErr := unit.Run("needs", folder, "--wait", "--property=RuntimeMaxSec=50")
	text, err := store.Text(filepath.Join(folder, unmetFile))
	if err != nil {
		return answer, err
	}
	if json.Unmarshal([]byte(text), &answer.Unmet) != nil {
		answer.Unmet = []string{fmt.Sprintf("run a program of %s that writes to %s: %.150v. See: journalctl -u %s", service.Programs, stateFolder, runErr, unit)}
	}
	return answer, nil
}

// Needs tries what a guard and a keeper do, and writes what fails into the current folder. It changes only a network namespace of its own.
func Needs() error {
	unmet := []string{}
	need := func(what string, err error) {
		if err != nil {
			unmet = append(unmet, fmt.Sprintf("%s: %.250s", what, errs.OneLine(err)))
		}
	}
	need("write to /run", errors.Join(store.Save("/run/cni-migrate-needs"), store.Remove("/run/cni-migrate-needs")))
	need("read the kubelet's keys", tryKeys())
	need("read the node's network", Save())
	need("read conntrack", kernel.EachConnection(func(kernel.Connection) {}))
	need("use tables of BPF", tryTable())
	need("enter a pod's network", kernel.OnOwnThread(tryPod))
	need("make a network namespace", kernel.OnOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		need("change links, routes and tc filters", tryLinks())
		need("write a sysctl", os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("2"), 0))
		// From a file of ours, as a guard does. No K3s writes here, so either backend will do.
		need("let iptables read a file in "+stateFolder, tryRestore())
		return nil
	}))
	text, err := json.Marshal(unmet)
	if err != nil {
		return fmt.Errorf("encoding the unmet needs: %w", err)
	}
	return os.WriteFile(unmetFile, text, 0o600)
}

func tryRestore() error {
	if err := os.WriteFile("rules", []byte("*filter\n-A INPUT -j ACCEPT\nCOMMIT\n"), 0o600); err != nil {
		return err
	}
	// All network namespaces share the lock of iptables-legacy. A guard waits as long for it.
	_, err := kernel.Run("iptables-restore", "-w", "10", "rules")
	return err
}

func tryKeys() error {
	api, err := decision.Kubelet.Open()
	if err == nil {
		api.Close()
	}
	return err
}

func tryTable() error {
	table, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.Hash, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return fmt.Errorf("making one: %w", err)
	}
	defer table.Close()
	return errs.Wrap(table.Put(uint32(1), uint32(1)), "writing to one")
}

// tryPod enters the network of the first pod that has not ended meanwhile.
func tryPod() error {
	running, err := pods.List()
	if err != nil {
		return err
	}
	for _, pod := range running {
		if err := kernel.EnterNetns(pod.Netns); !errors.Is(err, kernel.ErrNoNetns) {
			return err
		}
	}
	return nil
}

func tryLinks() error {
	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "one", Flags: net.FlagUp}, PeerName: "other"}
	passing := kernel.Filter{
		Parent: netlink.HANDLE_MIN_INGRESS, Handle: 1, Priority: 1, Protocol: unix.ETH_P_ALL,
		Program: []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K}},
	}
	return errs.InOrder(
		func() error { return errs.Wrap(netlink.LinkAdd(link), "making a veth") },
		func() error {
			route := &netlink.Route{Dst: kernel.IPNet(netip.MustParsePrefix("192.0.2.0/24")), LinkIndex: link.Index}
			return errs.Wrap(netlink.RouteAdd(route), "adding a route")
		},
		func() error { return kernel.AddQueue(link) },
		func() error { return passing.Put(link) },
	)
}
