package cilium

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cni-migrate/node-program/internal/errs"
)

// The layout of Cilium's tables is no stable interface. Its own cilium-dbg must read them as we do.

// The results of TryTables.
const (
	Same           = "same"
	servicesUnread = "services-unread"
	refused        = "refused"
	differs        = "differs"
)

// TryTables reads a Service, writes entries as a switch would, and deletes them. It fails only if nothing could be tried.
func TryTables(families []Tables, front netip.AddrPort) (string, error) {
	slots, slotsErr := Debug("bpf lb list --frontends")
	if errors.Is(slotsErr, ErrSilent) {
		return "", slotsErr
	}
	listed, err := Debug("bpf lb list")
	services := Services{map[netip.AddrPort]uint16{}, map[netip.AddrPort]uint32{}}
	readErr := errs.Each(families, func(tables Tables) error { return tables.ReadServices(services) })
	// A release that lacks a command or a table does not fit. That is a result.
	if err := errs.Tolerate(errors.Join(slotsErr, err, readErr)); err != nil {
		return "", err
	}
	backend, isAlike := firstBackend(services, front, slots, listed)
	if readErr != nil || !isAlike {
		return servicesUnread, nil //nolint:nilerr // Tolerate has passed it, so it is a result
	}
	entries := madeUp(services, front, backend, len(families) > 1)
	result := Same
	writeErr := errs.Each(families, func(tables Tables) error { return tables.Write(entries) })
	if writeErr != nil {
		result = refused
	}
	listed, listErr := Debug("bpf ct list global")
	deleteErr := errs.Each(families, func(tables Tables) error { return tables.Delete(entries) })
	if deleteErr != nil && result != refused {
		return "", deleteErr
	}
	if err := errs.Tolerate(errors.Join(writeErr, listErr, deleteErr)); err != nil {
		return "", err
	}
	if result == Same && slices.ContainsFunc(entries, func(entry Entry) bool { return !isListed(entry, listed, NowS()) }) {
		result = differs
	}
	// An agent that has ended meanwhile would pass for one that does not fit.
	if _, err := agentPid(); err != nil {
		return "", err
	}
	return result, nil
}

// firstBackend returns a Service's first backend, and whether cilium-dbg has our numbers for both.
// It reads the lines "10.43.0.1:443/TCP (1)  BACKEND_ID …" and "10.43.0.1:443/TCP (1)  10.0.0.5:6443/TCP (SERVICE_ID) (1)".
func firstBackend(services Services, front netip.AddrPort, slots, listed []string) (backend netip.AddrPort, isAlike bool) {
	firstSlot := func(lines []string) []string {
		for _, line := range lines {
			if words := strings.Fields(line); len(words) > 3 && words[0] == front.String()+"/TCP" && words[1] == "(1)" {
				return words[2:]
			}
		}
		return []string{"", ""}
	}
	slot, service := firstSlot(slots), firstSlot(listed)
	backend, err := netip.ParseAddrPort(strings.TrimSuffix(service[0], "/TCP"))
	return backend, err == nil && slot[0] == fmt.Sprint(services.Backends[backend]) && service[1] == fmt.Sprintf("(%d)", services.Fronts[front])
}

// madeUp returns entries of each kind. No machine has their addresses (RFC 5737, RFC 3849).
func madeUp(services Services, front, backend netip.AddrPort, isDualStack bool) []Entry {
	end := netip.MustParseAddrPort
	entries := []Entry{
		{Kind: ToService, Client: end("192.0.2.7:40000"), Server: front, Service: services.Fronts[front], Backend: services.Backends[backend]},
		{Kind: Out, Client: end("192.0.2.7:40000"), Server: backend, Service: services.Fronts[front]},
		{Kind: In, Client: end("198.51.100.7:40000"), Server: end("192.0.2.7:80")},
	}
	if isDualStack {
		entries = append(entries, Entry{Kind: In, Client: end("[2001:db8:1::7]:40000"), Server: end("[2001:db8::7]:80")})
	}
	return entries
}

var expires = regexp.MustCompile(` expires=(\d+) `)

// isListed tells whether cilium-dbg lists the entry as we wrote it. This list has no brackets around an address.
func isListed(entry Entry, lines []string, nowS int) bool {
	kind := map[Kind]string{Out: "OUT", In: "IN", ToService: "SVC"}[entry.Kind]
	head := fmt.Sprintf("TCP %s %s:%d -> %s:%d ", kind, entry.Client.Addr(), entry.Client.Port(), entry.Server.Addr(), entry.Server.Port())
	at := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, head) })
	if at < 0 {
		return false
	}
	for _, field := range []string{
		fmt.Sprint("RevNAT=", entry.Service), fmt.Sprint("BackendID=", entry.Backend),
		"RxFlagsSeen=0x1a", "TxFlagsSeen=0x1a", "[ SeenNonSyn ]", "SourceSecurityID=0",
	} {
		if !strings.Contains(lines[at]+" ", " "+field+" ") {
			return false
		}
	}
	found := expires.FindStringSubmatch(lines[at])
	if found == nil {
		return false
	}
	untilS, err := strconv.Atoi(found[1])
	return err == nil && untilS > nowS && untilS <= nowS+LifetimeS
}
