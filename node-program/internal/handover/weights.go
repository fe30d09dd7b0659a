package handover

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"cni-migrate/node-program/internal/store"
)

// K3s gets more of busy cores while Cilium compiles its programs.
// The kernel's files are written, because systemctl set-property would leave a drop-in at K3s' unit.

// Each line has the file of a weight, what that was, and what it is.
const weights = store.Live + "/weights"

// With cgroup v2 and v1. A weight counts among siblings, and the pods are a sibling of the slice.
func putK3sFirst() {
	for _, pattern := range []string{"system.slice/k3s*.service/cpu.weight", "cpu/system.slice/k3s*.service/cpu.shares"} {
		files, _ := filepath.Glob("/sys/fs/cgroup/" + pattern)
		for _, file := range files {
			raiseWeight(file)
			raiseWeight(filepath.Join(file, "../..", filepath.Base(file)))
		}
	}
}

// Where the kernel refuses, the move goes on without.
func raiseWeight(file string) {
	raised, own := store.Text(weights), store.Number(file)
	if own == 0 || strings.Contains(raised, file+" ") {
		return
	}
	if store.Save(weights, strings.TrimSpace(fmt.Sprintf("%s\n%s %d %d", raised, file, own, 4*own))) == nil {
		_ = os.WriteFile(file, fmt.Appendln(nil, 4*own), 0)
	}
}

// A weight that someone has set meanwhile stays.
func restoreWeights() error {
	for line := range strings.Lines(store.Text(weights)) {
		if words := strings.Fields(line); len(words) == 3 && store.Text(words[0]) == words[2] {
			warn(os.WriteFile(words[0], []byte(words[1]+"\n"), 0))
		}
	}
	return store.Remove(weights)
}
