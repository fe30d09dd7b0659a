package faulttest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/nettest"
	"cni-migrate/node-program/internal/service"
)

// A seccomp filter hands system calls to this test, which lets each go on or fail: seccomp_unotify(2).
// strace counts calls for each thread, and Go moves its work between threads. So with strace, no run would repeat another.

// subject says which argument tells one call from another of its kind.
type subject int

const (
	nothing subject = iota
	firstIsPath
	secondIsPath
	firstIsFile
	firstIsCommand
	secondIsNetlink
)

type callKind struct {
	name    string
	subject subject
	failure unix.Errno
	// So many calls with the same subject fail in turn. The later ones are those of a loop, or of one function in a library.
	times int
}

var kinds = map[int32]callKind{
	unix.SYS_OPENAT:     {"open", secondIsPath, unix.EIO, 4},
	unix.SYS_OPENAT2:    {"open", secondIsPath, unix.EIO, 4},
	unix.SYS_NEWFSTATAT: {"stat", secondIsPath, unix.EIO, 4},
	unix.SYS_READLINKAT: {"readlink", secondIsPath, unix.EIO, 2},
	unix.SYS_RENAMEAT:   {"rename", secondIsPath, unix.EIO, 2},
	unix.SYS_UNLINKAT:   {"unlink", secondIsPath, unix.EIO, 2},
	unix.SYS_MKDIRAT:    {"mkdir", secondIsPath, unix.EIO, 1},
	unix.SYS_LINKAT:     {"link", secondIsPath, unix.EIO, 1},
	unix.SYS_SYMLINKAT:  {"symlink", firstIsPath, unix.EIO, 2},
	unix.SYS_TRUNCATE:   {"truncate", firstIsPath, unix.EIO, 1},
	unix.SYS_UMOUNT2:    {"umount", firstIsPath, unix.ENOMEM, 1},
	unix.SYS_EXECVE:     {"execve", firstIsPath, unix.ENOMEM, 6},
	unix.SYS_READ:       {"read", firstIsFile, unix.EIO, 1},
	unix.SYS_PREAD64:    {"read", firstIsFile, unix.EIO, 1},
	unix.SYS_WRITE:      {"write", firstIsFile, unix.EIO, 1},
	unix.SYS_GETDENTS64: {"getdents", firstIsFile, unix.EIO, 1},
	unix.SYS_FLOCK:      {"flock", firstIsFile, unix.ENOMEM, 1},
	unix.SYS_SETNS:      {"setns", nothing, unix.ENOMEM, 3},
	unix.SYS_SOCKET:     {"socket", firstIsCommand, unix.EMFILE, 1},
	unix.SYS_CONNECT:    {"connect", nothing, unix.ENOBUFS, 8},
	unix.SYS_SENDTO:     {"sendto", secondIsNetlink, unix.ENOBUFS, 30},
	unix.SYS_SENDMSG:    {"sendmsg", nothing, unix.ENOBUFS, 4},
	unix.SYS_RECVFROM:   {"recvfrom", nothing, unix.ENOBUFS, 1},
	unix.SYS_RECVMSG:    {"recvmsg", nothing, unix.ENOBUFS, 1},
	unix.SYS_BPF:        {"bpf", firstIsCommand, unix.ENOMEM, 2},
	// The program's first call after Go's runtime has started. It never fails.
	unix.SYS_UMASK: {},
}

const isShell, listenerFd = "FAULTTEST_IS_SHELL", 9

// becomeShell puts this process under the filter, closes its file 3 to say so, and becomes a shell.
func becomeShell() error {
	runtime.LockOSThread()
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}}
	for number := range kinds {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(number), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})))
	if errno != 0 {
		return fmt.Errorf("installing the filter: %w", errno)
	}
	return errors.Join(unix.Dup3(int(fd), listenerFd, unix.O_CLOEXEC), unix.Close(3), unix.Exec("/bin/sh", []string{"sh"}, []string{"GODEBUG=asyncpreemptoff=1"}))
}

// fault names one call of a run: the first, second, … that is described so.
type fault struct {
	call   string
	number int
}

// injector runs the program in that shell.
type injector struct {
	t      *testing.T
	input  io.Writer
	output *bufio.Reader

	sync.Mutex
	isRunning, hasStarted bool
	wanted                fault
	counts                map[string]int
	seen                  []fault
}

func startInjector(t *testing.T) *injector {
	ready, readyInShell, err := os.Pipe()
	nettest.Must(t, err)
	shell := exec.Command("/proc/self/exe")
	shell.Env, shell.ExtraFiles, shell.Stderr = []string{isShell + "=1"}, []*os.File{readyInShell}, os.Stderr
	input, inputErr := shell.StdinPipe()
	output, outputErr := shell.StdoutPipe()
	nettest.Must(t, errors.Join(inputErr, outputErr, shell.Start(), readyInShell.Close()))
	_, err = io.ReadAll(ready)
	nettest.Must(t, err)
	process, err := unix.PidfdOpen(shell.Process.Pid, 0)
	nettest.Must(t, err)
	listener, err := unix.PidfdGetfd(process, listenerFd, 0)
	nettest.Must(t, err)
	in := &injector{t: t, input: input, output: bufio.NewReader(output)}
	go in.serve(listener)
	return in
}

// run runs a command with a fault, or without for the zero one. It returns the exit code, and the calls that could have failed.
func (in *injector) run(command string, wanted fault) (code int, seen []fault) {
	in.Lock()
	in.isRunning, in.hasStarted, in.wanted, in.counts, in.seen = true, false, wanted, map[string]int{}, nil
	in.Unlock()
	_, err := fmt.Fprintf(in.input, "%s; echo $?\n", command)
	nettest.Must(in.t, err)
	_, err = fmt.Fscanln(in.output, &code)
	nettest.Must(in.t, err)
	in.Lock()
	defer in.Unlock()
	in.isRunning = false
	return code, in.seen
}

// struct seccomp_notif and struct seccomp_notif_resp.
type (
	notification struct {
		id        uint64
		thread, _ uint32
		number    int32
		_         [3]uint32
		arguments [6]uint64
	}
	response struct {
		id    uint64
		_     int64
		errno int32
		flags uint32
	}
)

func (in *injector) serve(listener int) {
	for {
		var call notification
		// It fails for a call that a signal has interrupted, which then comes again.
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			continue
		}
		in.Lock()
		answer, one := response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}, in.identify(call)
		if one.call != "" && one == in.wanted {
			answer = response{id: call.id, errno: -int32(kinds[call.number].failure)}
		}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
		if errno == 0 && one.call != "" {
			if in.counts[one.call]++; one.number <= kinds[call.number].times {
				in.seen = append(in.seen, one)
			}
		}
		in.Unlock()
	}
}

var (
	// Process ids and other numbers that differ from run to run.
	varying = regexp.MustCompile(`([./\[]|needs-)[0-9]+\b`)
	// How the runtime wakes itself, the output of other programs, and the test's own files.
	spared = regexp.MustCompile(`^(read|write) (pipe:|anon_inode:)|/dev/null|^\w+ /run/test/|^stat /(usr|s?bin)/`)
)

// identify returns the zero fault for a call that is not the program's, or must not fail.
func (in *injector) identify(call notification) fault {
	if !in.isRunning {
		return fault{}
	}
	if file, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", call.thread)); err != nil || !strings.HasPrefix(file, service.Programs) {
		return fault{}
	}
	if !in.hasStarted || call.number == unix.SYS_UMASK {
		in.hasStarted = call.number == unix.SYS_UMASK
		return fault{}
	}
	text, err := call.describe()
	// With an error, the thread has ended meanwhile.
	if text = varying.ReplaceAllString(text, "${1}N"); err != nil || spared.MatchString(text) {
		return fault{}
	}
	return fault{text, in.counts[text] + 1}
}

func (call notification) describe() (text string, err error) {
	kind, memory := kinds[call.number], make([]byte, 256)
	// It reads up to the end of a mapping.
	peek := func(argument int) {
		local, remote := unix.Iovec{Base: &memory[0], Len: uint64(len(memory))}, unix.RemoteIovec{Base: uintptr(call.arguments[argument]), Len: len(memory)}
		_, err = unix.ProcessVMReadv(int(call.thread), []unix.Iovec{local}, []unix.RemoteIovec{remote}, 0)
	}
	switch kind.subject {
	case firstIsPath, secondIsPath:
		peek(int(kind.subject - firstIsPath))
		path, _, _ := bytes.Cut(memory, []byte{0})
		text = string(path)
	case firstIsFile:
		text, err = os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", call.thread, call.arguments[0]))
	case firstIsCommand:
		text = fmt.Sprint(call.arguments[0])
	case secondIsNetlink:
		peek(1)
		// Otherwise it is a ping.
		if uint64(binary.NativeEndian.Uint32(memory)) == call.arguments[2] {
			text = fmt.Sprint("netlink type ", binary.NativeEndian.Uint16(memory[4:]))
		}
	}
	return kind.name + " " + text, err
}
