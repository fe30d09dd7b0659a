package probe

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/pods"
	"cni-migrate/node-program/internal/requests"
)

// mostListed limits each list, because a pod's owner chooses how long it is.
const mostListed = 100

var (
	routeKinds = map[int]string{
		unix.RTN_UNICAST: "unicast", unix.RTN_LOCAL: "local", unix.RTN_BROADCAST: "broadcast", unix.RTN_ANYCAST: "anycast",
		unix.RTN_MULTICAST: "multicast", unix.RTN_BLACKHOLE: "blackhole", unix.RTN_UNREACHABLE: "unreachable", unix.RTN_PROHIBIT: "prohibit",
	}
	neighbourStates = map[int]string{
		unix.NUD_INCOMPLETE: "INCOMPLETE", unix.NUD_REACHABLE: "REACHABLE", unix.NUD_STALE: "STALE", unix.NUD_DELAY: "DELAY",
		unix.NUD_PROBE: "PROBE", unix.NUD_FAILED: "FAILED", unix.NUD_PERMANENT: "PERMANENT",
	}
	tableNames    = map[int]string{unix.RT_TABLE_LOCAL: "local", unix.RT_TABLE_MAIN: "main", unix.RT_TABLE_DEFAULT: "default"}
	protocolNames = map[int]string{unix.IPPROTO_TCP: "tcp", unix.IPPROTO_UDP: "udp"}
	familyNames   = map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet"}
)

// ReadAttachments lists the pods that have just got a network. It sends nothing else of a pod: its annotations may be secret.
func (Node) ReadAttachments(request requests.ReadAttachments) (answer requests.ReadAttachmentsAnswer, _ error) {
	all, err := pods.Since(after(-request.WithinMs))
	for _, pod := range all {
		answer.Pods = append(answer.Pods, requests.Attachment{Name: pod.String(), IP: pod.Addresses[0], Netns: pod.Netns})
	}
	return answer, err
}

// LookIntoPods reads the networks of pods, and answers in the order of the namespaces.
func (Node) LookIntoPods(request requests.LookIntoPods) (answer requests.LookIntoPodsAnswer, err error) {
	answer.Networks, err = tryTogether(request.Pods, func(pod requests.Looked) (requests.PodNetwork, error) {
		network, err := lookInto(pod, request.Times)
		return network, errs.Tolerate(errs.Wrap(errs.Ignore(err, kernel.ErrNoNetns), "looking into %s", pod.Netns))
	})
	return answer, err
}

func lookInto(pod requests.Looked, times int) (network requests.PodNetwork, err error) {
	leave, err := enter(pod.Netns)
	if err != nil {
		return network, err
	}
	defer leave()
	for _, destination := range pod.Destinations {
		for range times {
			network.Routes = append(network.Routes, requests.RouteKind{Destination: destination, Kind: routeKind(destination)})
		}
	}
	network.Exists = true
	network.Sockets, err = sockets()
	err = errors.Join(err, few(&network.Neighbours, neighbours), few(&network.Rules, rules), few(&network.Groups, groups), few(&network.Tables, tables))
	return network, err
}

// few keeps the first of what is listed.
func few[One any](into *[]One, list func() ([]One, error)) error {
	all, err := list()
	*into = all[:min(len(all), mostListed)]
	return err
}

func routeKind(address string) (kind string) {
	var errno unix.Errno
	if routes, err := netlink.RouteGet(net.ParseIP(address)); errors.As(err, &errno) {
		kind = unix.ErrnoName(errno)
	} else if len(routes) > 0 {
		kind = routeKinds[routes[0].Type]
	}
	return cmp.Or(kind, "other")
}

func neighbours() (all []requests.Neighbour, err error) {
	listed, err := kernel.Whole(func() ([]netlink.Neigh, error) { return netlink.NeighList(0, netlink.FAMILY_ALL) })
	for _, one := range listed {
		if state := neighbourStates[one.State]; state != "" && one.IP != nil {
			all = append(all, requests.Neighbour{Address: one.IP.String(), State: state})
		}
	}
	return all, errs.Wrap(err, "listing the neighbours")
}

// rules lists the routing rules as `ip rule` prints them, but that all which refuse end in "no table".
func rules() (all []string, err error) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		listed, listErr := kernel.Rules(family)
		err = errors.Join(err, listErr)
		for _, rule := range listed {
			text := fmt.Sprintf("%d:", rule.Priority)
			add := func(isSet bool, words ...any) {
				if isSet {
					text += " " + strings.TrimSpace(fmt.Sprintln(words...))
				}
			}
			add(rule.Invert, "not")
			add(rule.Src == nil, "from all")
			add(rule.Src != nil, "from", rule.Src)
			add(rule.Dst != nil, "to", rule.Dst)
			add(rule.Mask != nil, "fwmark", fmt.Sprintf("%#x", rule.Mark))
			add(rule.IifName != "", "iif", rule.IifName)
			add(rule.OifName != "", "oif", rule.OifName)
			if ids := rule.UIDRange; ids != nil {
				add(true, fmt.Sprintf("uidrange %d-%d", ids.Start, ids.End))
			}
			add(rule.IPProto != 0, "ipproto", cmp.Or(protocolNames[rule.IPProto], strconv.Itoa(rule.IPProto)))
			for at, ports := range []*netlink.RulePortRange{rule.Sport, rule.Dport} {
				if ports != nil {
					add(true, fmt.Sprintf("%cport %d-%d", "sd"[at], ports.Start, ports.End))
				}
			}
			add(rule.Table != 0, "lookup", cmp.Or(tableNames[rule.Table], strconv.Itoa(rule.Table)))
			add(rule.Goto >= 0, "goto", rule.Goto)
			add(rule.Table == 0 && rule.Goto < 0, "no table")
			all = append(all, text)
		}
	}
	return all, err
}

// eachRow reads a file of this thread's network namespace. A kernel that lacks the feature lacks the file.
func eachRow(name string, visit func(words []string)) error {
	file, err := os.Open("/proc/thread-self/net/" + name)
	if err != nil {
		return errs.Ignore(err, os.ErrNotExist)
	}
	defer file.Close()
	rows := bufio.NewScanner(file)
	for rows.Scan() {
		if words := strings.Fields(rows.Text()); len(words) > 0 {
			visit(words)
		}
	}
	return errs.Wrap(rows.Err(), "reading %s", name)
}

func groups() (all []string, err error) {
	err = errors.Join(eachRow("igmp", func(words []string) {
		if group, err := strconv.ParseUint(words[0], 16, 32); err == nil && len(words[0]) == 8 {
			all = append(all, net.IP(binary.NativeEndian.AppendUint32(nil, uint32(group))).String())
		}
	}), eachRow("igmp6", func(words []string) {
		if group, err := hex.DecodeString(words[min(2, len(words)-1)]); err == nil && len(group) == net.IPv6len {
			all = append(all, net.IP(group).String())
		}
	}))
	return all, err
}

func sockets() (count requests.Sockets, err error) {
	err = errs.Each([]string{"tcp", "tcp6", "udp", "udp6"}, func(name string) error {
		return eachRow(name, func(words []string) {
			switch {
			case len(words) < 4 || words[0] == "sl":
			case name[0] == 'u':
				count.UDP++
			case words[3] == "0A":
				count.TCPListening++
			case words[3] == "06":
				count.TimeWait++
			default:
				count.TCP++
			}
		})
	})
	return count, err
}

func tables() (all []string, err error) {
	legacyErr := errs.Each([]string{"ip_tables_names", "ip6_tables_names"}, func(name string) error {
		return eachRow(name, func(words []string) { all = append(all, words[0]) })
	})
	listed, err := new(nftables.Conn).ListTables()
	for _, table := range listed {
		all = append(all, fmt.Sprint("nft table ", cmp.Or(familyNames[table.Family], "other"), " ", table.Name))
	}
	return all, errors.Join(legacyErr, errs.Wrap(kernel.IgnoreUnsupported(err), "listing the tables of nftables"))
}
