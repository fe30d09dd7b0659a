package faulttest

import (
	"os"
	"strings"
	"testing"

	"cni-migrate/node-program/internal/nettest"
)

// What systemd does with less than 16 MiB free in /run, for a unit that it has read at a boot.
const refusesReload = `case $1 in
  show) echo NeedDaemonReload=yes ;;
  daemon-reload) echo 'Reload daemon failed: Refusing to reload, not enough space available on /run/systemd.' >&2; exit 1 ;;
esac`

func TestTheBuiltProgramRollsBackANodeWithoutSpace(t *testing.T) {
	build(t)
	t.Run("node", func(t *testing.T) {
		nettest.OnNode(t, func() {
			// The stand-ins keep their state there.
			nettest.Sh(t, "for folder in /run/units /run/cilium; do mkdir $folder; mount -t tmpfs none $folder; done")
			node := startNode(t, os.Getenv(builtAt))
			node.prepare([]string{
				"ask stand-by " + standBy, "ask boot", "ask plug-in " + plugIn, "ask adopt", "ask propose " + toCilium, "ask ask", "ask commit",
				"remove /run/sysctl.d",
				"write /usr/local/sbin/systemctl #!/bin/sh\n" + refusesReload + "\n" + scripts["/usr/local/sbin/systemctl"],
			})
			for _, step := range [][2]string{
				// The pod's address is taken, as if it had started under Cilium.
				{"ask uncommit", "[ ! -e " + folder + "/committed ]; ls /var/lib/cni/networks/cbr0/10.42.0.7"},
				{`ask measure {"network":"flannel"}`, "grep -x cilium " + live + "/network"},
				{"ask propose " + toFlannel, "grep -x flannel " + live + "/network; grep -x flannel " + folder + "/decision"},
				{"ask release", "ip link show veth1"},
				{"ask stand-down " + standDown, "[ ! -e " + folder + "/settings ]; ip route show 10.42.1.0/24 | grep flannel.1"},
			} {
				// Again, because the step before may have freed some.
				nettest.Fill(t, "/run")
				nettest.Fill(t, "/var/lib")
				node.prepare(step[:])
			}
		})
	})
}

func TestTheBuiltProgramSaysItsDigest(t *testing.T) {
	build(t)
	digest, _, _ := strings.Cut(nettest.Sh(t, "sha256sum $"+builtAt), " ")
	if said := nettest.Sh(t, "$"+builtAt+" --version"); !strings.Contains(said, " sha256:"+digest+" go1.") {
		t.Errorf("it says %q, and has %s", said, digest)
	}
}
