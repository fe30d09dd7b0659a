package handover

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"cni-migrate/node-program/internal/decision"
	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/logs"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

/*
 * Cilium protects a pod from its first packet. kube-router lets everything through until it has synced the pod, and it learns the pod's
 * address only after the containers have started. So no wait before a switch to flannel could cover all pods.
 *
 * Instead, a pod is noted as unprotected before it starts, and every pod is when kube-router returns after a commit. A switch to flannel
 * first drops the new connections of the noted pods. kube_router.go removes each note when it has seen the pod's rules.
 */

// closesFor is how long after a switch to flannel a pod can be closed. From then on, pods are open as they were before the move:
// kube-router may be stuck, or a new release of it may write rules that we can't read. And a postStart hook that needs the network
// keeps the kubelet from publishing the address that kube-router waits for. The messages of migrate name this time.
const closesFor = 30 * time.Second

// exposure is one direction of one address of a pod, in which kube-router may not enforce its policies yet.
type exposure struct {
	sandbox   string
	direction decision.Direction
	address   netip.Addr
}

// file returns the path of the note. Its name says all, so that a full /run has room for it.
func (node *Node) file(one exposure) string {
	return fmt.Sprintf("%s%s,%s,%s", node.state.Unprotected, one.sandbox, one.direction, one.address)
}

func exposuresOf(pod pods.Pod) (all []exposure) {
	for _, address := range pod.Addresses {
		all = append(all, exposure{pod.ID, decision.Ingress, address}, exposure{pod.ID, decision.Egress, address})
	}
	return all
}

func (node *Node) exposures() (all []exposure, err error) {
	files, err := store.Glob(node.state.Unprotected + "*,*,*")
	return all, errors.Join(err, errs.Each(files, func(file string) error {
		words := strings.Split(strings.TrimPrefix(file, node.state.Unprotected), ",")
		address, err := netip.ParseAddr(words[2])
		if err == nil {
			all = append(all, exposure{words[0], decision.Direction(words[1]), address})
		}
		return errs.Wrap(err, "reading the name of %s", filepath.Base(file))
	}))
}

// noteUnprotected notes pods, and returns whether it has closed them too.
func (node *Node) noteUnprotected(all ...pods.Pod) (areClosed bool, err error) {
	err = node.state.Protecting.During(func() error {
		return errs.InOrder(
			node.endOldClosing,
			func() error {
				return errs.Each(all, func(pod pods.Pod) error {
					return errs.Each(exposuresOf(pod), func(one exposure) error { return os.WriteFile(node.file(one), nil, 0o600) })
				})
			},
			func() (err error) { areClosed, err = node.keepClosed(); return err },
		)
	})
	return areClosed, errs.Wrap(err, "keeping pods closed until kube-router protects them")
}

func (node *Node) isOverdue() (bool, error) {
	closing, err := os.Stat(node.state.Closing)
	// The clock may have been set back.
	return err == nil && time.Since(closing.ModTime()).Abs() >= closesFor, errs.Ignore(err, fs.ErrNotExist)
}

// endOldClosing needs the lock Protecting. It leaves pods that are closed to openOverdue.
func (node *Node) endOldClosing() error {
	if isOverdue, err := node.isOverdue(); !isOverdue {
		return err
	}
	if all, err := node.exposures(); len(all) > 0 || err != nil {
		return err
	}
	return store.Remove(node.state.Closing)
}

// openOverdue opens all pods if their time is up, and notes those that kube-router was not seen to protect.
func (node *Node) openOverdue(unprotected []string) error {
	return node.state.Protecting.During(func() error {
		if isOverdue, err := node.isOverdue(); !isOverdue {
			return err
		}
		if len(unprotected) > 0 {
			logs.Warning.Printf("opening pods whose policies are not in kube-router's rules: %s", strings.Join(unprotected, ", "))
			errs.Warn(store.Save(node.state.Opened, strings.Join(unprotected, "\n")))
		}
		removeErr := store.Remove(node.state.Closing)
		_, err := node.keepClosed()
		return errors.Join(removeErr, err)
	})
}

// forget removes these notes, and opens what they had closed.
func (node *Node) forget(ended []exposure) error {
	return node.state.Protecting.During(func() error {
		removeErr := errs.Each(ended, func(one exposure) error { return store.Remove(node.file(one)) })
		_, err := node.keepClosed()
		return errors.Join(removeErr, err)
	})
}

// closeUnprotected must come before a switch from Cilium to flannel.
func (node *Node) closeUnprotected() error {
	if err := os.WriteFile(node.state.Closing, nil, 0o600); err != nil {
		return fmt.Errorf("closing the pods that kube-router does not protect yet: %w", err)
	}
	// A node whose iptables fails must get back to flannel all the same. The keeper tries again.
	errs.Warn(node.forget(nil))
	return nil
}

// openUnprotected is for a node whose pods Cilium protects, or that loses its keeper.
func (node *Node) openUnprotected() error {
	return errs.InOrder(func() error { return store.Remove(node.state.Closing, node.state.Opened) }, func() error { return node.forget(nil) })
}

// closedChain is in mangle, because kube-router's sync loses what others write into filter. The node still reaches its pods, as
// kube-router always lets it. So the kubelet's probes pass.
func closedChain(family requests.Family) kernel.Chain {
	return kernel.Chain{
		IsIPv6: family.Router.Is6(), Table: "mangle", Name: "CNI-MIGRATE-CLOSED",
		From: []string{"FORWARD", "INPUT"}, Match: "-m conntrack --ctstate NEW",
	}
}

// closed returns the exposures that must be closed now.
func (node *Node) closed() ([]exposure, error) {
	isClosing, closingErr := store.Exists(node.state.Closing)
	isCommitted, commitErr := store.Exists(node.state.Committed)
	if err := errors.Join(closingErr, commitErr); !isClosing || isCommitted || err != nil {
		return nil, err
	}
	return node.exposures()
}

// keepClosed makes the chain agree with the notes, and tells whether it has rules. It needs the lock Protecting.
// While nothing is or was closed, it starts no program.
func (node *Node) keepClosed() (hasRules bool, err error) {
	closed, err := node.closed()
	if err != nil {
		return false, err
	}
	// So the next process removes a chain that a killed one has left.
	mayExist := node.state.Live + "/closed"
	if len(closed) == 0 {
		if isNoted, err := store.Exists(mayExist); !isNoted {
			return false, err
		}
		if err := errs.Each(node.settings.Families, func(family requests.Family) error { return closedChain(family).Remove() }); err != nil {
			return false, err
		}
		return false, store.Remove(mayExist)
	}
	if err := os.WriteFile(mayExist, nil, 0o600); err != nil {
		return false, err
	}
	return true, errs.Each(node.settings.Families, func(family requests.Family) error {
		var rules []string
		for _, one := range closed {
			if one.address.Is6() == family.Router.Is6() {
				rules = append(rules, fmt.Sprint(podEnds[one.direction], " ", one.address, " -j DROP"))
			}
		}
		return closedChain(family).Put(rules)
	})
}

// podEnds has the option of iptables for the pod's end of a new connection.
var podEnds = map[decision.Direction]string{decision.Ingress: "-d", decision.Egress: "-s"}
