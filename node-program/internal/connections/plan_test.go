package connections

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

var end = netip.MustParseAddrPort

func settings(flannelLink string) requests.Settings {
	family := func(router, own, cluster string) requests.Family {
		return requests.Family{Router: netip.MustParseAddr(router), Own: netip.MustParsePrefix(own), Cluster: netip.MustParsePrefix(cluster)}
	}
	return requests.Settings{FlannelLink: flannelLink, Families: []requests.Family{
		family("10.42.0.1", "10.42.0.0/24", "10.42.0.0/16"), family("fd00:42::1", "fd00:42::/64", "fd00:42::/56"),
	}}
}

var tunnel, direct = settings("flannel.1"), settings("")

// tracked returns an open connection. The ends: client, server, and if they are translated, backend and peer.
func tracked(ends ...string) kernel.Tracked {
	ends = append(ends, []string{ends[1], ends[0]}[len(ends)-2:]...)
	return kernel.Tracked{Client: end(ends[0]), Server: end(ends[1]), Backend: end(ends[2]), Peer: end(ends[3]), IsOpen: true}
}

func known(kind cilium.Kind, client, server string, service uint16) cilium.Entry {
	return cilium.Entry{Kind: kind, Client: end(client), Server: end(server), Service: service, IsAnswered: true}
}

const (
	pod, near, far, web = "10.42.0.7:40000", "10.42.0.8:80", "10.42.1.5:8080", "10.43.7.1:80"
	pod6, far6, web6    = "[fd00:42::1a7]:40000", "[fd00:42:0:1::5]:8080", "[fd00:43::b]:80"
	api, server         = "10.43.0.1:443", "192.168.77.11:6443"
)

var services = cilium.Services{
	Fronts:   map[netip.AddrPort]uint16{end(web): 260, end(web6): 261, end(api): 1},
	Backends: map[netip.AddrPort]uint32{end(far): 300, end(far6): 301, end(server): 2, end(near): 3, end("10.42.0.7:80"): 4},
}

func expect(t *testing.T, plan Plan, want ...string) {
	t.Helper()
	var got []string
	for _, entry := range plan.ForCilium {
		kind := map[cilium.Kind]string{cilium.Out: "out", cilium.In: "in", cilium.ToService: "service"}[entry.Kind]
		got = append(got, fmt.Sprint(kind, " ", entry.Client, " ", entry.Server, " ", entry.Service, entry.Backend))
	}
	for at, changes := range [][]Change{plan.Before, plan.LastMoment, plan.After} {
		for _, change := range changes {
			line := fmt.Sprint([]string{"before", "last", "after"}[at], " ", change.New.Client, " ", change.New.Server, " is ", change.New.Backend)
			if change.replaces() {
				line += fmt.Sprint(", was ", change.Old.Server)
			}
			got = append(got, line)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func toCilium(node requests.Settings, entries ...kernel.Tracked) Plan {
	return ToCilium(node, entries, services)
}

func TestCiliumLearnsOfEachEndThatIsAPodOfTheNode(t *testing.T) {
	expect(t, toCilium(tunnel, tracked(pod, far), tracked("10.42.1.9:50000", "10.42.0.200:80"), tracked(pod, near)),
		"out "+pod+" "+far+" 0 0", "in 10.42.1.9:50000 10.42.0.200:80 0 0", "out "+pod+" "+near+" 0 0", "in "+pod+" "+near+" 0 0")
}

func TestCiliumLearnsNothingOfWhatIsNotOpenOrOfTheNodeItself(t *testing.T) {
	opening := tracked(pod, far)
	opening.IsOpen = false
	expect(t, toCilium(tunnel, opening, tracked("10.42.0.1:40000", far), tracked("10.42.0.0:40000", far), tracked("[fd00:42::1]:9", far6)))
}

func TestAServiceKeepsItsBackend(t *testing.T) {
	expect(t, toCilium(tunnel, tracked(pod, web, far), tracked(pod6, web6, far6)),
		"service "+pod+" "+web+" 260 300", "out "+pod+" "+far+" 260 0", "service "+pod6+" "+web6+" 261 301", "out "+pod6+" "+far6+" 261 0")
	// Cilium gives a pod's packets to itself another source.
	expect(t, toCilium(tunnel, tracked(pod, web, "10.42.0.7:80")), "out "+pod+" "+web+" 0 0", "in "+pod+" 10.42.0.7:80 0 0")
}

func TestWhatStillPassesConntrackIsTrackedWithItsBackendAfterTheSwitch(t *testing.T) {
	afterwards := func(node requests.Settings, entries ...kernel.Tracked) Plan {
		plan := toCilium(node, entries...)
		plan.ForCilium = nil
		return plan
	}
	expect(t, afterwards(tunnel, tracked(pod, api, server), tracked(pod, web, far)), "after "+pod+" "+server+" is "+server+", was "+api)
	expect(t, afterwards(direct, tracked(pod, web, far), tracked("10.42.0.7:1", web, near)), "after "+pod+" "+far+" is "+far+", was "+web)
}

func TestAMasqueradedConnectionIsInsertedAgainAsItWas(t *testing.T) {
	entry := tracked("192.0.2.9:5001", "192.168.77.11:30080", far, "10.42.0.0:6001")
	entry.Mark = 7
	for _, plan := range []Plan{toCilium(tunnel, entry), ToFlannel(tunnel, []kernel.Tracked{entry}, nil)} {
		if !reflect.DeepEqual(plan, Plan{Before: []Change{{entry, entry}}}) {
			t.Errorf("%+v", plan)
		}
	}
}

var served = []cilium.Entry{known(cilium.In, far, pod, 0), known(cilium.Out, pod, far, 260), known(cilium.ToService, pod, web, 260)}

func TestConntrackLearnsOfAConnectionOnceWithItsService(t *testing.T) {
	expect(t, ToFlannel(tunnel, nil, served), "before "+pod+" "+web+" is "+far)
	expect(t, ToFlannel(tunnel, nil, []cilium.Entry{known(cilium.Out, pod6, far6, 261), known(cilium.ToService, pod6, web6, 261)}),
		"before "+pod6+" "+web6+" is "+far6)
	both := []cilium.Entry{known(cilium.Out, pod, near, 260), known(cilium.In, pod, near, 0), known(cilium.ToService, pod, web, 260)}
	expect(t, ToFlannel(tunnel, nil, both), "before "+pod+" "+web+" is "+near)
}

func TestWhatPassedConntrackGetsItsServiceBack(t *testing.T) {
	expect(t, ToFlannel(direct, []kernel.Tracked{tracked(pod, far)}, served), "last "+pod+" "+web+" is "+far+", was "+far)
	// Cilium routes natively, and flannel has a tunnel.
	expect(t, ToFlannel(tunnel, []kernel.Tracked{tracked(pod, far)}, served), "last "+pod+" "+web+" is "+far+", was "+far)
	toAPI := []cilium.Entry{known(cilium.Out, pod, server, 1), known(cilium.ToService, pod, api, 1)}
	expect(t, ToFlannel(tunnel, []kernel.Tracked{tracked(pod, server)}, toAPI), "before "+pod+" "+api+" is "+server+", was "+server)
}

func TestConntrackLearnsNothingOfWhatIsUnansweredClosingOrKnown(t *testing.T) {
	open := known(cilium.Out, pod, far, 0)
	unanswered, closing := open, open
	unanswered.IsAnswered, closing.IsClosing = false, true
	expect(t, ToFlannel(tunnel, nil, []cilium.Entry{open}), "before "+pod+" "+far+" is "+far)
	expect(t, ToFlannel(tunnel, nil, []cilium.Entry{unanswered, closing}))
	expect(t, ToFlannel(tunnel, []kernel.Tracked{tracked(pod, far)}, []cilium.Entry{open}))
}
