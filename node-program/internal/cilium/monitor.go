package cilium

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

// MonitorBytes is the room for what a monitor prints between two reads. Beyond it, the agent loses events.
const MonitorBytes = 1 << 20

// Monitor is the agent's own cilium-dbg, so it knows the events of that release. Nobody wakes for a line of it.
type Monitor struct {
	pipe, agent int
	process     *os.Process
	ended       chan struct{}
}

// StartMonitor starts one, or fails with ErrSilent. Only its stderr says that it listens.
func StartMonitor(withStderr bool, options ...string) (*Monitor, error) {
	pid, err := agentPid()
	if err != nil {
		return nil, err
	}
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return nil, fmt.Errorf("making a pipe for cilium-dbg monitor: %w", err)
	}
	output := os.NewFile(uintptr(ends[1]), "monitor")
	defer output.Close()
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
		return command, errs.Wrap(command.Start(), "running it")
	}
	go func() {
		// The thread has changed its namespace, and ends with this goroutine.
		runtime.LockOSThread()
		defer close(monitor.ended)
		command, err := start()
		if err != nil {
			started <- err
			return
		}
		monitor.process = command.Process
		started <- nil
		// Stop kills it, and Runs tells that it has ended.
		if err := command.Wait(); !errors.As(err, new(*exec.ExitError)) {
			errs.Warn(errs.Wrap(err, "waiting for cilium-dbg monitor"))
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting cilium-dbg monitor: %w", errors.Join(err, unix.Close(ends[0])))
	}
	return monitor, nil
}

// Pid returns that of cilium-dbg.
func (monitor *Monitor) Pid() int { return monitor.process.Pid }

// Runs tells whether the monitor and its agent still run. Without its agent, it would wait for the next, and keep the old container's files.
func (monitor *Monitor) Runs() bool {
	select {
	case <-monitor.ended:
		return false
	default:
		return unix.Kill(monitor.agent, 0) == nil
	}
}

// Read returns what the monitor has printed since the last time. It does not wait.
func (monitor *Monitor) Read() ([]byte, error) {
	waiting, err := unix.IoctlGetInt(monitor.pipe, unix.TIOCINQ)
	if err != nil || waiting == 0 {
		return nil, errs.Wrap(err, "reading from cilium-dbg monitor")
	}
	said := make([]byte, waiting)
	length, err := unix.Read(monitor.pipe, said)
	return said[:max(0, length)], errs.Wrap(err, "reading from cilium-dbg monitor")
}

// Stop ends the monitor, and returns the rest of what it has printed.
func (monitor *Monitor) Stop() ([]byte, error) {
	defer unix.Close(monitor.pipe)
	if err := errs.Ignore(monitor.process.Kill(), os.ErrProcessDone); err != nil {
		return nil, fmt.Errorf("ending cilium-dbg monitor: %w", err)
	}
	<-monitor.ended
	return monitor.Read()
}

// firstDropReason is the first in pkg/monitor/api/drop.go that means a drop.
const firstDropReason = 130

// harmlessReasons break no flow: "Unsupported L3 protocol", "Stale or unroutable IP" and "Service backend not found".
var harmlessReasons = []byte{139, 151, 158}

// Dropped counts the packets that Cilium's programs have dropped on this node. It costs the agent nothing.
func Dropped() (packets uint64, err error) {
	table, err := ebpf.LoadPinnedMap("/sys/fs/bpf/tc/globals/cilium_metrics", nil)
	if err != nil {
		return 0, fmt.Errorf("opening cilium_metrics: %w", err)
	}
	defer table.Close()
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
	return packets, errs.Wrap(entries.Err(), "reading cilium_metrics")
}
