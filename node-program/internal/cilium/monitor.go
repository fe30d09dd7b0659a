package cilium

import (
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/kernel"
)

// MonitorBytes is the room for what a monitor prints between two reads. Beyond it, the agent loses events.
const MonitorBytes = 1 << 20

// Monitor is the agent's own cilium-dbg, so it knows the events of that release. Nobody wakes for a line of it.
type Monitor struct {
	pipe, agent int
	process     *os.Process
	ended       chan struct{}
}

// StartMonitor fails with ErrSilent. Only its stderr says that it listens.
func StartMonitor(withStderr bool, options ...string) (*Monitor, error) {
	pid, err := agentPid()
	if err != nil {
		return nil, ErrSilent
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, err
	}
	output := os.NewFile(uintptr(ends[1]), "monitor")
	defer func() { _ = output.Close() }()
	_, err = unix.FcntlInt(uintptr(ends[0]), unix.F_SETPIPE_SZ, MonitorBytes)
	monitor, started := &Monitor{pipe: ends[0], agent: pid, ended: make(chan struct{})}, make(chan error)
	start := func() (*exec.Cmd, error) {
		if err := errors.Join(err, unix.SetNonblock(ends[0], true), enter(pid, "mnt")); err != nil {
			return nil, err
		}
		command := exec.Command("cilium-dbg", append([]string{"monitor"}, options...)...)
		// One thread spends less on waking others. The signal comes when the thread that started it ends.
		command.Env = append(os.Environ(), "GOMAXPROCS=1")
		command.Stdout, command.SysProcAttr = output, &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
		if withStderr {
			command.Stderr = output
		}
		return command, command.Start()
	}
	go func() {
		defer close(monitor.ended)
		_ = kernel.OnOwnThread(func() error {
			command, err := start()
			if err != nil {
				started <- err
				return nil
			}
			monitor.process = command.Process
			started <- nil
			return command.Wait()
		})
	}()
	if err := <-started; err != nil {
		return nil, errors.Join(err, unix.Close(ends[0]))
	}
	return monitor, nil
}

// Pid is that of cilium-dbg.
func (monitor *Monitor) Pid() int { return monitor.process.Pid }

// Runs is false too when its agent has ended: it would wait for the next, and keep the old container's files.
func (monitor *Monitor) Runs() bool {
	select {
	case <-monitor.ended:
		return false
	default:
		return unix.Kill(monitor.agent, 0) == nil
	}
}

// Read does not wait.
func (monitor *Monitor) Read() []byte {
	waiting, _ := unix.IoctlGetInt(monitor.pipe, unix.TIOCINQ)
	said := make([]byte, waiting)
	length, _ := unix.Read(monitor.pipe, said)
	return said[:max(0, length)]
}

// Stop returns the rest.
func (monitor *Monitor) Stop() []byte {
	_ = monitor.process.Kill()
	<-monitor.ended
	defer func() { _ = unix.Close(monitor.pipe) }()
	return monitor.Read()
}

// The reasons of pkg/monitor/api/drop.go from which on a packet was dropped, and those that break no flow:
// "Unsupported L3 protocol", "Stale or unroutable IP" and "Service backend not found".
const firstDropReason = 130

var harmlessReasons = []byte{139, 151, 158}

// Dropped counts the packets that Cilium's programs have dropped on this node. It costs the agent nothing.
func Dropped() (packets uint64, err error) {
	table, err := ebpf.LoadPinnedMap("/sys/fs/bpf/tc/globals/cilium_metrics", nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = table.Close() }()
	// bpf/lib/metrics.h: a key begins with the reason, and each CPU's value with the packets.
	if table.Type() != ebpf.PerCPUHash || table.ValueSize() != 16 {
		return 0, errors.New("cilium_metrics has another layout")
	}
	var key []byte
	var ofCPUs [][16]byte
	entries := table.Iterate()
	for entries.Next(&key, &ofCPUs) {
		if key[0] >= firstDropReason && !slices.Contains(harmlessReasons, key[0]) {
			for _, value := range ofCPUs {
				packets += binary.NativeEndian.Uint64(value[:])
			}
		}
	}
	return packets, entries.Err()
}
