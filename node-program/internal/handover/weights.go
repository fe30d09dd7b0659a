package handover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// K3s gets more of busy cores while Cilium compiles its programs.
// The kernel's files are written, because systemctl set-property would leave a drop-in at K3s' unit.

// weightsFile returns the path of a file whose lines have the file of a weight, what that was, and what it is.
func (node *Node) weightsFile() string { return node.state.Live + "/weights" }

// putK3sFirst raises K3s' weight, with cgroup v2 and v1. A weight counts among siblings, and the pods are a sibling of the slice.
func (node *Node) putK3sFirst() error {
	return errs.Each([]string{"system.slice/k3s*.service/cpu.weight", "cpu/system.slice/k3s*.service/cpu.shares"}, func(pattern string) error {
		files, err := store.Glob("/sys/fs/cgroup/" + pattern)
		for _, file := range files {
			err = errors.Join(err, node.raiseWeight(file), node.raiseWeight(filepath.Join(file, "../..", filepath.Base(file))))
		}
		return errs.Wrap(err, "raising the CPU weight of K3s")
	})
}

func (node *Node) raiseWeight(file string) error {
	raised, raisedErr := store.Text(node.weightsFile())
	own, err := store.Number(file)
	if err := errors.Join(raisedErr, err); err != nil || own == 0 || strings.Contains(raised, file+" ") {
		return err
	}
	if err := store.Save(node.weightsFile(), strings.TrimSpace(fmt.Sprintf("%s\n%s %d %d", raised, file, own, 4*own))); err != nil {
		return err
	}
	return os.WriteFile(file, fmt.Appendln(nil, 4*own), 0)
}

// restoreWeights undoes putK3sFirst. A weight that someone has set meanwhile stays.
func (node *Node) restoreWeights() error {
	raised, err := store.Text(node.weightsFile())
	err = errors.Join(err, errs.Each(strings.Split(raised, "\n"), func(line string) error {
		words := strings.Fields(line)
		if len(words) != 3 {
			return nil
		}
		now, err := store.Text(words[0])
		if now == words[2] {
			err = os.WriteFile(words[0], []byte(words[1]+"\n"), 0)
		}
		// The cgroup may have gone, and the kernel may refuse.
		return errs.Tolerate(err)
	}))
	if err != nil {
		return fmt.Errorf("restoring the CPU weight of K3s: %w", err)
	}
	return store.Remove(node.weightsFile())
}
