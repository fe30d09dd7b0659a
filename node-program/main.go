// The program that migrate puts on each node: docs/design.md#the-nodes-program.
// systemd runs it as a service, containerd as a CNI plugin, and migrate with the name of a request.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"cni-migrate/node-program/internal/baseline"
	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/flows"
	"cni-migrate/node-program/internal/handover"
	"cni-migrate/node-program/internal/host"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/probe"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/service"
	"cni-migrate/node-program/internal/store"
)

// init keeps the first thread for main. Other threads visit the namespaces of pods, and /proc/self shows those of the first.
func init() { runtime.LockOSThread() }

// path is the same for all callers. containerd would put K3s' programs first, and their iptables may use another backend.
const path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin:" +
	"/var/lib/rancher/k3s/data/current/bin:/var/lib/rancher/k3s/data/current/bin/aux"

var state = store.Under("")

// jobs are started on the node itself, and read no request. Some work in the current folder.
var jobs = map[string]func() error{
	"expire":          service.Expire,
	"probe":           probe.Loop,
	"record":          flows.Record,
	"watch":           flows.Watch,
	"guard-save":      host.Save,
	"guard-witnesses": host.FindWitnesses,
	"guard-watch":     host.Watch,
	"guard-restore":   host.Restore,
	"needs":           host.Needs,
	"--version":       printVersion,
}

func printVersion() error {
	version, err := service.Version()
	if err == nil {
		_, err = fmt.Println(version)
	}
	return errs.Wrap(err, "telling the version")
}

func run() error {
	syscall.Umask(0o077)
	// A request runs to its end when its connection is lost.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	if err := os.Setenv("PATH", path); err != nil {
		return fmt.Errorf("setting PATH: %w", err)
	}
	if os.Getenv("CNI_COMMAND") != "" {
		return runHandover("plugin")
	}
	if len(os.Args) != 2 {
		return errors.New("migrate and its services run this program. It answers --version. To see where a move stands: migrate status")
	}
	name := os.Args[1]
	if job, isJob := jobs[name]; isJob {
		return job()
	}
	for _, handlers := range []requests.Handlers{
		requests.OfProbe(probe.Node{}), requests.OfFlows(flows.Node{}), requests.OfHost(host.Node{State: state}), requests.OfBaseline(baseline.Node{}),
	} {
		if handlers[name] != nil {
			return handlers.CarryOut(name, os.Stdin, os.Stdout)
		}
	}
	return runHandover(name)
}

func runHandover(name string) error {
	node, err := handover.Open(state, decision.Kubelet)
	if err != nil {
		return err
	}
	switch name {
	case "plugin":
		node.Plugin()
		return nil
	case "boot":
		return node.Boot()
	case "keep":
		version, err := service.Version()
		errs.Warn(err)
		logs.Info.Printf("the keeper starts: %s", version)
		return node.Keep()
	default:
		return requests.OfHandover(node).CarryOut(name, os.Stdin, os.Stdout)
	}
}

func main() {
	if err := run(); err != nil {
		logs.Error.Printf("%v", err)
		os.Exit(1)
	}
}
