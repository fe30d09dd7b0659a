// The program that migrate puts on each node for the move in place: docs/facts/handover.md.
// systemd runs it as the keeper, containerd as a CNI plugin, and migrate with the name of an order.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"cni-migrate/node-program/internal/handover"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// Other threads visit the namespaces of pods. /proc/self must stay the node's, and shows those of the first thread.
func init() { runtime.LockOSThread() }

// The same for all three callers. containerd would put K3s' programs first, and their iptables may use another backend.
const path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin:" +
	"/var/lib/rancher/k3s/data/current/bin:/var/lib/rancher/k3s/data/current/bin/aux"

func run() error {
	syscall.Umask(0o077)
	// An order runs to its end when its connection is lost.
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE)
	if err := errors.Join(os.Setenv("PATH", path), os.MkdirAll(store.Live, 0o700)); err != nil {
		return err
	}
	node, err := handover.Open()
	switch {
	case err != nil:
		return err
	case os.Getenv("CNI_COMMAND") != "":
		node.Plugin()
		return nil
	case len(os.Args) != 2:
		return errors.New("migrate and cni-migrate-handover.service run this program. To see where a move stands: migrate status")
	case os.Args[1] == "boot":
		return node.Boot()
	case os.Args[1] == "keep":
		return node.Keep()
	default:
		return orders.CarryOut(node, os.Args[1], os.Stdin, os.Stdout)
	}
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
