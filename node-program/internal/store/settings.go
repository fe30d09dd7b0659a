package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
)

func (state State) peersFile() string { return state.Folder + "/peers" }

func (state State) routesFile(network requests.Network) string {
	return state.Folder + "/routes-" + string(network)
}

func (state State) trialRoutesFile() string { return state.Folder + "/routes-trial" }

// UseTrialRoutes makes those of the trial Cilium's routes again, if StandBy was given others.
func (state State) UseTrialRoutes() error {
	err := os.Rename(state.trialRoutesFile(), state.routesFile(requests.Cilium))
	if err != nil {
		return errs.Ignore(err, fs.ErrNotExist)
	}
	return Sync(state.Folder)
}

// StandBy writes all that a keeper needs, and Settings last.
func (state State) StandBy(request requests.StandBy) error {
	if err := os.MkdirAll(state.Folder, 0o700); err != nil {
		return err
	}
	var peers []string
	for _, peer := range request.Peers {
		peers = append(peers, fmt.Sprint(peer.Router, " ", peer.Flannel))
	}
	files := [][2]string{
		{state.routesFile(requests.Flannel), routesText(request.FlannelRoutes)},
		{state.routesFile(requests.Cilium), routesText(request.CiliumRoutes)},
		{state.peersFile(), strings.Join(peers, "\n")},
	}
	if len(request.TrialRoutes) > 0 {
		files = append(files, [2]string{state.trialRoutesFile(), routesText(request.TrialRoutes)})
	} else if err := Remove(state.trialRoutesFile()); err != nil {
		return err
	}
	if request.Tried != "" {
		files = append(files, [2]string{state.Tried, request.Tried})
	}
	if request.Network == requests.Cilium {
		files = append(files, [2]string{state.Committed, ""})
	}
	hasKeeper, err := Exists(state.Settings)
	if !hasKeeper {
		files = append(files, [2]string{state.Strict, ""})
	}
	if err != nil {
		return err
	}
	if err := state.Decide(request.Network); err != nil {
		return err
	}
	for _, file := range append(files, [2]string{state.Settings, settingsText(request.Settings)}) {
		if err := Put(file[0], file[1], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// settingsText returns these lines:
//
//	ROUTER OWN_RANGE FLANNEL_MTU CLUSTER_RANGE
//	FLANNEL_LINK CILIUM_MTU, and with WireGuard FENCE_DEVICE FENCE_PORT. "-" is no link.
//	ROUTER OWN_RANGE CLUSTER_RANGE of IPv6, if the cluster is dual-stack
func settingsText(settings requests.Settings) string {
	first := settings.Families[0]
	text := fmt.Sprintf("%s %s %d %s\n%s %d",
		first.Router, first.Own, settings.FlannelMTU, first.Cluster, cmp.Or(settings.FlannelLink, "-"), settings.CiliumMTU)
	if settings.Fence.Port != 0 {
		text += fmt.Sprintf(" %s %d", settings.Fence.Device, settings.Fence.Port)
	}
	for _, family := range settings.Families[1:] {
		text += fmt.Sprintf("\n%s %s %s", family.Router, family.Own, family.Cluster)
	}
	return text
}

// ReadSettings reads the settings. It fails with fs.ErrNotExist on a node without a keeper.
func (state State) ReadSettings() (requests.Settings, error) {
	return read(state.Settings, parseSettings)
}

// Peers reads the nodes to which this one tries its tunnel. A run of 0.15.0 or earlier has none.
func (state State) Peers() (peers []requests.Peer, err error) {
	text, err := Text(state.peersFile())
	for line := range strings.Lines(text) {
		w := &words{left: strings.Fields(line)}
		if peer := (requests.Peer{Router: next(w, netip.ParseAddr), Flannel: next(w, netip.ParseAddr)}); w.err == nil {
			peers = append(peers, peer)
		}
	}
	return peers, err
}

// Routes reads the routes that a network needs.
func (state State) Routes(network requests.Network) ([]requests.Route, error) {
	return read(state.routesFile(network), parseRoutes)
}

func read[T any](path string, parse func(string) (T, error)) (parsed T, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return parsed, err
	}
	parsed, err = parse(string(text))
	return parsed, errs.Wrap(err, "reading %s", path)
}

// words hands out the words of a line, and keeps the errors.
type words struct {
	left []string
	err  error
}

func (w *words) next() (word string) {
	if len(w.left) == 0 {
		w.err = errors.Join(w.err, errors.New("a line is too short"))
		return ""
	}
	word, w.left = w.left[0], w.left[1:]
	return word
}

func next[T any](w *words, parse func(string) (T, error)) T {
	parsed, err := parse(w.next())
	w.err = cmp.Or(w.err, err)
	return parsed
}

func parseSettings(text string) (requests.Settings, error) {
	lines := append(strings.Split(text, "\n"), "", "")
	w := &words{left: strings.Fields(lines[0])}
	first := requests.Family{Router: next(w, netip.ParseAddr), Own: next(w, netip.ParsePrefix)}
	mtu := next(w, strconv.Atoi)
	first.Cluster = next(w, netip.ParsePrefix)
	// An earlier release wrote only the first line.
	settings := requests.Settings{Families: []requests.Family{first}, FlannelMTU: mtu, CiliumMTU: mtu, FlannelLink: "flannel.1"}
	if w.left = strings.Fields(lines[1]); len(w.left) > 0 {
		settings.FlannelLink, settings.CiliumMTU = strings.TrimPrefix(w.next(), "-"), next(w, strconv.Atoi)
	}
	if len(w.left) > 0 {
		settings.Fence = requests.Fence{Device: w.next(), Port: next(w, strconv.Atoi)}
	}
	if w.left = strings.Fields(lines[2]); len(w.left) > 0 {
		settings.Families = append(settings.Families, requests.Family{
			Router: next(w, netip.ParseAddr), Own: next(w, netip.ParsePrefix), Cluster: next(w, netip.ParsePrefix),
		})
	}
	return settings, w.err
}

// routesText returns input for ip -batch, so that a person can do without this program.
func routesText(routes []requests.Route) string {
	var lines []string
	for _, route := range routes {
		line := fmt.Sprintf("route replace %s proto %d", route.To, cmp.Or(route.Protocol, unix.RTPROT_BOOT))
		add := func(isSet bool, words ...any) {
			if isSet {
				line += " " + strings.TrimSpace(fmt.Sprintln(words...))
			}
		}
		add(route.Table != 0, "table", route.Table)
		add(route.Via.IsValid(), "via", route.Via)
		add(route.Device != "", "dev", route.Device)
		add(route.Source.IsValid(), "src", route.Source)
		add(route.MTU != 0, "mtu", route.MTU)
		add(route.IsOnLink, "onlink")
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

func parseRoutes(text string) (routes []requests.Route, err error) {
	for line := range strings.Lines(strings.TrimSpace(text)) {
		w := &words{left: strings.Fields(strings.TrimPrefix(line, "route replace "))}
		route := requests.Route{To: next(w, parseDestination)}
		for len(w.left) > 0 {
			switch word := w.next(); word {
			case "proto":
				route.Protocol = next(w, strconv.Atoi)
			case "table":
				route.Table = next(w, strconv.Atoi)
			case "via":
				route.Via = next(w, netip.ParseAddr)
			case "dev":
				route.Device = w.next()
			case "src":
				route.Source = next(w, netip.ParseAddr)
			case "mtu":
				route.MTU = next(w, strconv.Atoi)
			case "onlink":
				route.IsOnLink = true
			default:
				w.err = fmt.Errorf("unknown word %q", word)
			}
		}
		if w.err != nil {
			return nil, w.err
		}
		routes = append(routes, route)
	}
	return routes, nil
}

func parseDestination(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(address, address.BitLen()), nil
	}
	prefix, err := netip.ParsePrefix(text)
	return prefix, errs.Wrap(err, "reading a route's destination")
}
