package store

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/lease"
	"cni-migrate/node-program/internal/requests"
)

// State has the paths of a node's files, and its locks.
type State struct {
	// Folder outlasts a boot, and Live does not.
	Folder, Live string

	// Settings exists from the first change of a move to the last. settingsText has its form.
	Settings string
	// Decision is what the cluster's ConfigMap said last. An empty file says flannel: see Decide.
	Decision string
	// Committed exists once flannel may be gone: the node stays on Cilium.
	Committed string
	// Uncommitted exists once a rollback has taken a commit back: Cilium's agent may have any values.
	Uncommitted string
	// Strict exists unless an earlier release has switched the node to Cilium: see handover/strict.go.
	Strict string
	// Stays exists while the node stays on flannel although the ConfigMap names Cilium.
	Stays string
	// Running is the SHA-256 of the program that the keeper and the CNI plugin run.
	Running string
	// Tried has a line for each thing that was tried of Cilium's release, with its result.
	Tried string

	// Carrier is the network that carries the pods now, or "switching".
	Carrier string
	// Proposal has a network and the end of its lease. Second line: its beginning, and lease.Proposal.LatestMs.
	Proposal string
	// Ahead has lease.Standing.AheadMs.
	Ahead string
	// Started has a file for each pod that our plugin has started. containerd notes a pod only afterwards.
	Started string
	// Held has a file for each sandbox that our plugin has looked at. It is empty unless the pod waits for migrate.
	Held string
	// HoldsUntil has the uptime up to which pods wait for migrate to release them.
	HoldsUntil string
	// Holder has the process id of the latest request to hold. An earlier one that still waits then ends.
	Holder string
	// LongestWait has the longest wait of a pod, in ms, that has ended since migrate last asked.
	LongestWait string
	// Unprotected begins the paths of the notes of pods whose policies kube-router may not enforce yet.
	Unprotected string
	// Closing exists while those pods must be closed. It has the time of the last switch from Cilium to flannel.
	Closing string
	// Opened has a line for each pod that was opened since that switch although kube-router was not seen to protect it.
	Opened string

	// Conflist exists while pods that start are adopted. containerd takes the first configuration by name.
	Conflist string

	// Switching is held from looking at the node's network to acting on it.
	Switching Lock
	// Deciding is held while Decision is written. Switching may be held already.
	Deciding Lock
	// Holding is held while it is read or written which new pods wait.
	Holding Lock
	// Protecting is held while the notes of Unprotected and their rules change. Switching may be held already.
	Protecting Lock
	// Starting is held by all who work on a pod that starts, and Releasing waits for them.
	Starting, Releasing Lock
}

// Under returns the state whose files are below this folder. On a node, that is "".
func Under(root string) State {
	folder, live := root+"/var/lib/cni-migrate/handover", root+"/run/cni-migrate-handover"
	return State{
		Folder:      folder,
		Live:        live,
		Settings:    folder + "/settings",
		Decision:    folder + "/decision",
		Committed:   folder + "/committed",
		Uncommitted: folder + "/uncommitted",
		Strict:      folder + "/strict",
		Stays:       folder + "/stays",
		Running:     folder + "/running",
		Tried:       folder + "/tried",
		Carrier:     live + "/network",
		Proposal:    live + "/proposal",
		Ahead:       live + "/ahead",
		Started:     live + "/started",
		Held:        live + "/held",
		HoldsUntil:  live + "/holds-until",
		Holder:      live + "/holder",
		LongestWait: live + "/longest-wait",
		Unprotected: live + "/unprotected-",
		Closing:     live + "/closing",
		Opened:      live + "/opened",
		Conflist:    root + "/var/lib/rancher/k3s/agent/etc/cni/net.d/00-cni-migrate.conflist",
		Switching:   Lock{live + "/lock", unix.LOCK_EX},
		Deciding:    Lock{live + "/deciding", unix.LOCK_EX},
		Holding:     Lock{live + "/holding", unix.LOCK_EX},
		Protecting:  Lock{live + "/protecting", unix.LOCK_EX},
		Starting:    Lock{live + "/starting", unix.LOCK_SH},
		Releasing:   Lock{live + "/starting", unix.LOCK_EX},
	}
}

// Network reads what carries the pods now. It is neither of the two after a boot, and during a switch.
func (state State) Network() (requests.Network, error) {
	text, err := Text(state.Carrier)
	return requests.Network(text), err
}

// Standing reads the decision, the commit and the lease. With an error, it returns those that it could read.
func (state State) Standing() (lease.Standing, error) {
	decision, decisionErr := state.Decided()
	isCommitted, commitErr := Exists(state.Committed)
	proposal, proposalErr := Text(state.Proposal)
	// Without it, the node only begins a switch later.
	aheadMs, err := Number(state.Ahead)
	errs.Warn(err)
	standing := lease.Standing{Decision: decision, IsCommitted: isCommitted, Proposal: parseProposal(proposal), AheadMs: aheadMs}
	return standing, errors.Join(decisionErr, commitErr, proposalErr)
}

func parseProposal(text string) (proposal lease.Proposal) {
	// An earlier release wrote only the first line.
	if count, err := fmt.Sscan(text, &proposal.Network, &proposal.UntilMs, &proposal.FromMs, &proposal.LatestMs); err != nil && count == 2 {
		proposal.LatestMs = proposal.UntilMs + 3000
	}
	return proposal
}

// Note saves a file of Live that a switch needs, also when /run is full. Then the file gets the text in place.
// If there is no file yet, the text goes to the disk, and Live gets a link to it: a short link needs no block, and ends with the boot.
func (state State) Note(path string, words ...any) error {
	err := Save(path, words...)
	if !errs.IsFull(err) {
		return err
	}
	if err := overwrite(path, fmt.Sprintln(words...)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	onDisk := filepath.Join(state.Folder, "live-"+filepath.Base(path))
	if err := Save(onDisk, words...); err != nil {
		return err
	}
	return Link(path, onDisk)
}

// Propose notes a lease. One for flannel only keeps the node from following the ConfigMap too early, so it may be left out.
func (state State) Propose(proposal lease.Proposal) error {
	err := state.Note(state.Proposal, fmt.Sprintf("%s %d\n%d %d", proposal.Network, proposal.UntilMs, proposal.FromMs, proposal.LatestMs))
	if proposal.Network == requests.Flannel {
		return errs.UnlessFull(err)
	}
	return err
}

// Decided reads the decision. It is neither of the two networks on a node that has none.
func (state State) Decided() (requests.Network, error) {
	text, err := os.ReadFile(state.Decision)
	if err == nil && len(text) == 0 {
		return requests.Flannel, nil
	}
	return requests.Network(bytes.TrimSpace(text)), IgnoreMissing(state.Decision, err)
}

// Decide remembers the decision for a boot without the API. It also replaces one that can't be read.
// A full disk gets it in place. Where even that needs space, as on btrfs, flannel is noted by emptying the file.
func (state State) Decide(network requests.Network) error {
	return state.Deciding.During(func() error {
		if stays, err := Exists(state.Stays); stays && err == nil {
			network = requests.Flannel
		}
		if known, err := state.Decided(); err == nil && known == network {
			return nil
		}
		err := Put(state.Decision, string(network), 0o600)
		if errs.IsFull(err) {
			err = errs.Wrap(overwrite(state.Decision, string(network)+"\n"), "the disk is full")
		}
		if errs.IsFull(err) && network == requests.Flannel {
			return os.Truncate(state.Decision, 0)
		}
		return err
	})
}

// Stay makes Decide note flannel, whatever it is told. The file is empty, so it fits on a full disk.
func (state State) Stay() error {
	return errs.InOrder(
		func() error { return os.WriteFile(state.Stays, nil, 0o600) },
		func() error { return Sync(state.Folder) },
		func() error { return state.Decide(requests.Flannel) },
	)
}
