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

	"cni-migrate/node-program/internal/orders"
)

// A pod's owner chooses how many of each there are.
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

// LookIntoPods answers in the order of the namespaces.
func (Node) LookIntoPods(order orders.LookIntoPods) (orders.LookIntoPodsAnswer, error) {
	return orders.LookIntoPodsAnswer{Networks: together(order.Pods, func(pod orders.Looked) (network orders.PodNetwork) {
		leave, err := enter(pod.Netns)
		if err != nil {
			return network
		}
		defer leave()
		for _, destination := range pod.Destinations {
			for range order.Times {
				network.Routes = append(network.Routes, orders.RouteKind{Destination: destination, Kind: routeKind(destination)})
			}
		}
		network.Exists, network.Sockets, network.Neighbours = true, sockets(), few(neighbours())
		network.Rules, network.Groups, network.Tables = few(rules()), few(groups()), few(tables())
		return network
	})}, nil
}

func few[One any](all []One) []One { return all[:min(len(all), mostListed)] }

func routeKind(address string) (kind string) {
	var errno unix.Errno
	if routes, err := netlink.RouteGet(net.ParseIP(address)); errors.As(err, &errno) {
		kind = unix.ErrnoName(errno)
	} else if len(routes) > 0 {
		kind = routeKinds[routes[0].Type]
	}
	return cmp.Or(kind, "other")
}

func neighbours() (all []orders.Neighbour) {
	listed, _ := netlink.NeighList(0, netlink.FAMILY_ALL)
	for _, one := range listed {
		if state := neighbourStates[one.State]; state != "" && one.IP != nil {
			all = append(all, orders.Neighbour{Address: one.IP.String(), State: state})
		}
	}
	return all
}

// As `ip rule` prints them, but that all which refuse end in "no table".
func rules() (all []string) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		listed, _ := netlink.RuleList(family)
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
	return all
}

// eachRow reads a file of this thread's network namespace.
func eachRow(name string, visit func(words []string)) {
	file, err := os.Open("/proc/thread-self/net/" + name)
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()
	for rows := bufio.NewScanner(file); rows.Scan(); {
		if words := strings.Fields(rows.Text()); len(words) > 0 {
			visit(words)
		}
	}
}

func groups() (all []string) {
	eachRow("igmp", func(words []string) {
		if group, err := strconv.ParseUint(words[0], 16, 32); err == nil && len(words[0]) == 8 {
			all = append(all, net.IP(binary.NativeEndian.AppendUint32(nil, uint32(group))).String())
		}
	})
	eachRow("igmp6", func(words []string) {
		if group, _ := hex.DecodeString(words[min(2, len(words)-1)]); len(group) == net.IPv6len {
			all = append(all, net.IP(group).String())
		}
	})
	return all
}

func sockets() (count orders.Sockets) {
	for _, name := range []string{"tcp", "tcp6", "udp", "udp6"} {
		eachRow(name, func(words []string) {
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
	}
	return count
}

func tables() (all []string) {
	for _, name := range []string{"ip_tables_names", "ip6_tables_names"} {
		eachRow(name, func(words []string) { all = append(all, words[0]) })
	}
	listed, _ := new(nftables.Conn).ListTables()
	for _, table := range listed {
		all = append(all, fmt.Sprint("nft table ", cmp.Or(familyNames[table.Family], "other"), " ", table.Name))
	}
	return all
}
