package baseline

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

const mostLogs, mostMessagesOfLog, mostWriters = 200, 100, 20

// ReadContainers runs nothing of a container.
func (Node) ReadContainers(order orders.ReadContainers) (orders.ReadContainersAnswer, error) {
	return orders.ReadContainersAnswer{
		LockMessages: lockMessages("/var/log/pods", time.UnixMilli(int64(order.SinceMs))),
		Writers:      ruleWriters(),
	}, nil
}

// partOf is nil for a link, a device or a pipe: opening those may do something, or never end. A negative size counts from the end.
func partOf(path string, size int64) []byte {
	status, err := os.Lstat(path)
	if err != nil || !status.Mode().IsRegular() {
		return nil
	}
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }()
	from := int64(0)
	if size < 0 {
		from, size = max(0, status.Size()+size), -size
	}
	part, _ := io.ReadAll(io.NewSectionReader(file, from, size))
	return part
}

// A line of the kubelet's logs: TIME stderr F TEXT.
var lockMessage = regexp.MustCompile(`(?im)^(\S+) (?:stdout|stderr) [FP] (.*xtables lock.*)$`)

func lockMessages(folder string, since time.Time) (messages []string) {
	logs, _ := filepath.Glob(folder + "/*/*/*.log")
	left := mostLogs
	for _, log := range logs {
		if status, err := os.Stat(log); err != nil || status.ModTime().Before(since) || left == 0 {
			continue
		}
		left--
		end := partOf(log, -256<<10)
		// That is much quicker than the pattern.
		if !bytes.Contains(bytes.ToLower(end), []byte("xtables lock")) {
			continue
		}
		lines := lockMessage.FindAllStringSubmatch(string(end), -1)
		for _, line := range lines[max(0, len(lines)-mostMessagesOfLog):] {
			if at, err := time.Parse(time.RFC3339Nano, line[1]); err == nil && !at.Before(since) {
				messages = append(messages, fmt.Sprintf("%.200s", line[2]))
			}
		}
	}
	return messages
}

// realPath follows links below a container's root. The kernel itself would follow an absolute one into the node's files.
func realPath(root, path string) (found string, isFound bool) {
	found = "/"
	for left, links := strings.Split(path, "/"), 0; len(left) > 0; {
		next := filepath.Join(found, left[0])
		left = left[1:]
		target, err := os.Readlink(root + next)
		if err != nil || next == "/" {
			found = next
			continue
		}
		if links++; links > 20 {
			return "", false
		}
		if left = append(strings.Split(target, "/"), left...); filepath.IsAbs(target) {
			found = "/"
		}
	}
	return found, true
}

var (
	podOfCgroup  = regexp.MustCompile(`kubepods.*pod([0-9a-f]{8}[-_][0-9a-f_-]{27})`)
	capabilities = regexp.MustCompile(`(?m)^CapEff:\s*([0-9a-f]+)`)
	version      = regexp.MustCompile(`1\.[4-9]\.[0-9]{1,2}`)
)

// The version is read from the program's file.
func iptablesIn(root string) (writer orders.Writer, hasOne bool) {
	for _, folder := range []string{"/usr/sbin", "/sbin", "/usr/local/sbin", "/usr/bin"} {
		if path, isFound := realPath(root, folder+"/iptables"); isFound {
			if program := partOf(root+path, 4<<20); program != nil {
				return orders.Writer{Version: string(version.Find(program)), Program: filepath.Base(path)}, true
			}
		}
	}
	return writer, false
}

// These containers are in the node's network, have CAP_NET_ADMIN, and contain an iptables.
func ruleWriters() (writers []orders.Writer) {
	namespace := func(process, kind string) string {
		name, _ := os.Readlink(process + "/ns/" + kind)
		return name
	}
	processes, _ := filepath.Glob("/proc/[0-9]*")
	isSeen := map[string]bool{}
	for _, process := range processes {
		pod, held := podOfCgroup.FindStringSubmatch(store.Text(process+"/cgroup")), capabilities.FindStringSubmatch(store.Text(process+"/status"))
		if pod == nil || held == nil || namespace(process, "net") != namespace("/proc/self", "net") || isSeen[namespace(process, "mnt")] {
			continue
		}
		if bits, _ := strconv.ParseUint(held[1], 16, 64); bits&(1<<unix.CAP_NET_ADMIN) == 0 {
			continue
		}
		isSeen[namespace(process, "mnt")] = true
		if writer, hasOne := iptablesIn(process + "/root"); hasOne && len(writers) < mostWriters {
			writer.UID = strings.ReplaceAll(pod[1], "_", "-")
			writers = append(writers, writer)
		}
	}
	return writers
}
