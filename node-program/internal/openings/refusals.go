package openings

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
)

// refusalLog reads what kube-router logs just before it refuses a packet: for each pod ten at once, and then ten a minute.
// Source: kube-router pkg/controllers/netpol/pod.go
type refusalLog struct {
	socket int
	buffer []byte
}

const logGroup = 100

// linux/netfilter/nfnetlink_log.h
const (
	logPacket, logConfig                  = unix.NFNL_SUBSYS_ULOG << 8, unix.NFNL_SUBSYS_ULOG<<8 | 1
	configCommand, configMode, configWait = 1, 2, 5
	commandBind, copyPacket               = 1, 2
	ofPayload, ofPrefix                   = 9, 10
)

// openRefusalLog fails if another program reads the group, such as ulogd. That one keeps it.
func openRefusalLog() (*refusalLog, error) {
	socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf("opening NFLOG: %w", err)
	}
	log := &refusalLog{socket, make([]byte, 1<<16)}
	request := nl.NewNetlinkRequest(logConfig, unix.NLM_F_ACK)
	request.AddData(&nl.Nfgenmsg{ResId: nl.Swap16(logGroup)})
	request.AddData(nl.NewRtAttr(configCommand, []byte{commandBind}))
	request.AddData(nl.NewRtAttr(configMode, append(binary.BigEndian.AppendUint32(nil, frameBytes), copyPacket, 0)))
	request.AddData(nl.NewRtAttr(configWait, binary.BigEndian.AppendUint32(nil, 1)))
	if err = unix.Sendto(socket, request.Serialize(), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err == nil {
		// The kernel has answered by now.
		_, err = log.drain()
	}
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EBUSY) {
		err = errors.New("another program reads it")
	}
	if err != nil {
		return nil, fmt.Errorf("reading NFLOG group %d: %w", logGroup, errors.Join(err, unix.Close(socket)))
	}
	return log, nil
}

// drain returns the packets that were logged since the last time. An annotation can raise kube-router's limit, so it has its own.
func (log *refusalLog) drain() (packets []packet, _ error) {
	const mostReads = 100
	for range mostReads {
		length, _, err := unix.Recvfrom(log.socket, log.buffer, 0)
		if err != nil {
			return packets, errs.Wrap(errs.Ignore(err, unix.EAGAIN), "receiving")
		}
		messages, err := syscall.ParseNetlinkMessage(log.buffer[:length])
		if err != nil {
			return packets, fmt.Errorf("reading a message: %w", err)
		}
		for _, message := range messages {
			if len(message.Data) < nl.SizeofNfgenmsg {
				continue
			}
			if code := -int32(binary.NativeEndian.Uint32(message.Data)); message.Header.Type == unix.NLMSG_ERROR && code != 0 {
				return packets, fmt.Errorf("the kernel answers: %w", unix.Errno(code))
			}
			attributes := message.Data[nl.SizeofNfgenmsg:]
			// Each policy logs what it does not allow as "DROP by policy", although the next policy may allow it.
			isRefusal := message.Header.Type == logPacket && len(bytes.Trim(kernel.Attribute(attributes, ofPrefix), "\x00")) == 0
			if p, counts := read(kernel.Attribute(attributes, ofPayload)); isRefusal && counts {
				packets = append(packets, p)
			}
		}
	}
	return packets, nil
}
