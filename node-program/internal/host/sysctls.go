package host

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// setByCilium matches what Cilium's agent and its init containers set, as NAME VALUE: src/cluster/host/sysctls.sh lists the names.
// Another value is somebody else's, and stays.
var setByCilium = regexp.MustCompile(`^(` + strings.Join([]string{
	`net\.ipv4\.(conf\.all\.rp_filter|ip_early_demux|tcp_slow_start_after_idle) 0`,
	`net\.ipv4\.(fib_multipath_use_neigh 1|tcp_max_syn_backlog 4096|tcp_congestion_control (bbr|cubic)|ip_local_reserved_ports .+)`,
	`net\.core\.(bpf_jit_enable 1|fb_tunnels_only_for_init_net 2|netdev_max_backlog 1000|somaxconn 4096|default_qdisc fq)`,
	`net\.ipv6\.conf\.(all\.forwarding 1|[^. ]+\.disable_ipv6 0)`,
	`kernel\.timer_migration 0`,
}, "|") + `)$`)

// restoreSysctls sets back those that have Cilium's value. saved has lines of NAME VALUE. In a name, the dot of an interface is a slash.
func restoreSysctls(saved []string, report func(what string, err error)) {
	for _, line := range saved {
		name, former, _ := strings.Cut(strings.TrimSpace(line), " ")
		path := "/proc/sys/" + strings.NewReplacer(".", "/", "/", ".").Replace(name)
		what := "set " + name + " back to " + cmp.Or(former, "nothing")
		// A container may not read them all. Cilium has not set those either.
		if present, err := store.Text(path); errs.Tolerate(err) != nil {
			report(what, err)
		} else if present != former && setByCilium.MatchString(name+" "+present) {
			// Its interface may go meanwhile.
			report(what, errs.Ignore(os.WriteFile(path, []byte(former+"\n"), 0), os.ErrNotExist))
		}
	}
}

// RestoreSysctls sets back the sysctls that have Cilium's value. It fails if the kernel refuses one, after it has tried all.
func (Node) RestoreSysctls(request requests.RestoreSysctls) (nothing, error) {
	var failures []error
	restoreSysctls(request.Saved, func(what string, err error) {
		if err != nil {
			failures = append(failures, fmt.Errorf("failed: %s (%w)", what, err))
		}
	})
	return nothing{}, errors.Join(failures...)
}
