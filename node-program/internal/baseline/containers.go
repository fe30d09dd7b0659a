package baseline

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	pathrs "github.com/cyphar/filepath-securejoin/pathrs-lite"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

const mostLogs, mostMessagesOfLog, mostWriters = 200, 100, 20

// ReadContainers reads the containers' logs and files. It runs nothing of a container, and what one has done to its own files is no failure.
func (Node) ReadContainers(request requests.ReadContainers) (requests.ReadContainersAnswer, error) {
	messages, logsErr := lockMessages("/var/log/pods", time.UnixMilli(int64(request.SinceMs)))
	writers, writersErr := ruleWriters()
	return requests.ReadContainersAnswer{LockMessages: messages, Writers: writers}, errs.Tolerate(errors.Join(logsErr, writersErr))
}

// partOf reads a part of the file that was opened with O_PATH. A negative size counts from the end.
// It returns nil for a link, a device or a pipe: really opening those may do something, or never end.
func partOf(handle *os.File, size int64) ([]byte, error) {
	status, err := handle.Stat()
	if err != nil || !status.Mode().IsRegular() {
		return nil, err
	}
	file, err := pathrs.Reopen(handle, os.O_RDONLY|unix.O_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", handle.Name(), err)
	}
	defer file.Close()
	from := int64(0)
	if size < 0 {
		from, size = max(0, status.Size()+size), -size
	}
	part, err := io.ReadAll(io.NewSectionReader(file, from, size))
	return part, errs.Wrap(err, "reading %s", handle.Name())
}

func endOf(log string) ([]byte, error) {
	handle, err := os.OpenFile(log, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, store.IgnoreMissing(log, err)
	}
	defer handle.Close()
	return partOf(handle, -256<<10)
}

// lockMessage matches a line of the kubelet's logs: TIME stderr F TEXT.
var lockMessage = regexp.MustCompile(`(?im)^(\S+) (?:stdout|stderr) [FP] (.*xtables lock.*)$`)

func lockMessages(folder string, since time.Time) (messages []string, err error) {
	logs, err := store.Glob(folder + "/*/*/*.log")
	left := mostLogs
	err = errors.Join(err, errs.Each(logs, func(log string) error {
		if status, err := os.Stat(log); err != nil || status.ModTime().Before(since) || left == 0 {
			return store.IgnoreMissing(log, err)
		}
		left--
		end, err := endOf(log)
		// That is much quicker than the pattern.
		if !bytes.Contains(bytes.ToLower(end), []byte("xtables lock")) {
			return err
		}
		lines := lockMessage.FindAllStringSubmatch(string(end), -1)
		for _, line := range lines[max(0, len(lines)-mostMessagesOfLog):] {
			if at, err := time.Parse(time.RFC3339Nano, line[1]); err == nil && !at.Before(since) {
				messages = append(messages, fmt.Sprintf("%.200s", line[2]))
			}
		}
		return err
	}))
	return messages, err
}

var (
	podOfCgroup  = regexp.MustCompile(`kubepods.*pod([0-9a-f]{8}[-_][0-9a-f_-]{27})`)
	capabilities = regexp.MustCompile(`(?m)^CapEff:\s*([0-9a-f]+)`)
	version      = regexp.MustCompile(`1\.[4-9]\.[0-9]{1,2}`)
)

// programIn reads the name and the version of a program below a container's root, or returns nil if there is none.
// Links are followed as the container would follow them. os.Root refuses absolute ones, and Debian's alternatives are such.
func programIn(root *os.File, path string) (*requests.Writer, error) {
	handle, err := pathrs.OpenatInRoot(root, path)
	if err != nil {
		return nil, errs.Wrap(errs.Ignore(err, unix.ENOENT, unix.ENOTDIR, unix.ELOOP), "opening %s in %s", path, root.Name())
	}
	defer handle.Close()
	program, err := partOf(handle, 4<<20)
	if program == nil || err != nil {
		return nil, err
	}
	name, err := os.Readlink(fmt.Sprint("/proc/self/fd/", handle.Fd()))
	if err != nil {
		return nil, err
	}
	return &requests.Writer{Version: string(version.Find(program)), Program: filepath.Base(name)}, nil
}

// iptablesIn finds the iptables below a container's root, or returns nil.
func iptablesIn(path string) (*requests.Writer, error) {
	root, err := os.OpenFile(path, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, store.IgnoreMissing(path, err)
	}
	defer root.Close()
	for _, folder := range []string{"/usr/sbin", "/sbin", "/usr/local/sbin", "/usr/bin"} {
		if writer, err := programIn(root, folder+"/iptables"); writer != nil || err != nil {
			return writer, err
		}
	}
	return nil, nil
}

// namespaceOf names a namespace of a process. One that has ended has none.
func namespaceOf(process, kind string) (string, error) {
	name, err := os.Readlink(process + "/ns/" + kind)
	return name, store.IgnoreMissing(process+"/ns", err)
}

// podWithNetAdmin returns the UID of a process' pod if that process has CAP_NET_ADMIN in this network namespace, or else "".
func podWithNetAdmin(process, network string) (string, error) {
	cgroup, err := store.Text(process + "/cgroup")
	pod := podOfCgroup.FindStringSubmatch(cgroup)
	if pod == nil {
		return "", err
	}
	status, statusErr := store.Text(process + "/status")
	own, err := namespaceOf(process, "net")
	held := capabilities.FindStringSubmatch(status)
	if held == nil || own != network {
		return "", errors.Join(statusErr, err)
	}
	if bits, err := strconv.ParseUint(held[1], 16, 64); bits&(1<<unix.CAP_NET_ADMIN) == 0 {
		return "", errs.Wrap(err, "reading the capabilities of %s", process)
	}
	return strings.ReplaceAll(pod[1], "_", "-"), nil
}

// ruleWriters lists the containers that are in the node's network, have CAP_NET_ADMIN, and contain an iptables.
func ruleWriters() (writers []requests.Writer, err error) {
	network, err := namespaceOf("/proc/self", "net")
	if err != nil {
		return nil, err
	}
	processes, err := store.Glob("/proc/[0-9]*")
	isSeen := map[string]bool{}
	err = errors.Join(err, errs.Each(processes, func(process string) error {
		uid, err := podWithNetAdmin(process, network)
		if uid == "" {
			return err
		}
		mounts, err := namespaceOf(process, "mnt")
		if mounts == "" || isSeen[mounts] {
			return err
		}
		isSeen[mounts] = true
		writer, err := iptablesIn(process + "/root")
		if writer != nil && len(writers) < mostWriters {
			writer.UID = uid
			writers = append(writers, *writer)
		}
		return err
	}))
	return writers, err
}
