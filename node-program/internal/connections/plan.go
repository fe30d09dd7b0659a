// Package connections tells the network that takes over of the open TCP connections.
// Without that, it picks a new backend for a Service, and takes an answer for a new connection that a policy forbids.
package connections

import (
	"net/netip"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
)

// Change puts an entry into conntrack. Old is zero, or the entry whose place it takes.
type Change struct{ Old, New kernel.Tracked }

// Plan is what a switch writes, and when. Making one is pure.
type Plan struct {
	ForCilium []cilium.Entry
	// Only a node whose pods' packets pass no tunnel of Cilium has changes for the LastMoment.
	Before, LastMoment, After []Change
}

type ranges struct{ requests.Settings }

func (r ranges) inCluster(end netip.AddrPort) bool {
	return r.FamilyOf(end.Addr()).Cluster.Contains(end.Addr())
}
func (r ranges) isHere(end netip.AddrPort) bool {
	return r.FamilyOf(end.Addr()).Own.Contains(end.Addr())
}

// isPod tells whether this is a pod of the node. The first two addresses of a node's range are its own.
func (r ranges) isPod(end netip.AddrPort) bool {
	return r.isHere(end) && r.FamilyOf(end.Addr()).Router.Less(end.Addr())
}

// leaves tells whether a pod's connection passes conntrack under Cilium too.
// Cilium translates a Service's address before conntrack sees it. conntrack still sees packets to a backend that is no pod,
// and without a tunnel those to other nodes' pods.
func (r ranges) leaves(entry kernel.Tracked) bool {
	return r.isPod(entry.Client) && (!r.inCluster(entry.Backend) || r.FlannelLink == "" && !r.isHere(entry.Backend))
}

// pinMasqueraded plans to insert a masqueraded entry again. The kernel drops one when its route takes another interface. One that was inserted stays.
func (r ranges) pinMasqueraded(plan *Plan, entry kernel.Tracked) {
	if entry.Peer != entry.Client && r.inCluster(entry.Backend) {
		plan.Before = append(plan.Before, Change{entry, entry})
	}
}

func withServer(entry kernel.Tracked, server netip.AddrPort) Change {
	change := Change{entry, entry}
	change.New.Server = server
	return change
}

// ToCilium plans from conntrack's entries.
func ToCilium(settings requests.Settings, tracked []kernel.Tracked, services cilium.Services) (plan Plan) {
	r := ranges{settings}
	for _, entry := range tracked {
		if !entry.IsOpen {
			continue
		}
		r.pinMasqueraded(&plan, entry)
		service, backend := services.Fronts[entry.Server], services.Backends[entry.Backend]
		isServed := r.isPod(entry.Client) && service != 0 && backend != 0 && entry.Backend.Addr() != entry.Client.Addr()
		if isServed {
			plan.ForCilium = append(plan.ForCilium,
				cilium.Entry{Kind: cilium.ToService, Client: entry.Client, Server: entry.Server, Service: service, Backend: backend},
				cilium.Entry{Kind: cilium.Out, Client: entry.Client, Server: entry.Backend, Service: service})
		} else if r.isPod(entry.Client) {
			plan.ForCilium = append(plan.ForCilium, cilium.Entry{Kind: cilium.Out, Client: entry.Client, Server: entry.Server})
		}
		if r.isPod(entry.Backend) {
			plan.ForCilium = append(plan.ForCilium, cilium.Entry{Kind: cilium.In, Client: entry.Peer, Server: entry.Backend})
		}
		// Until the switch, the pod must get its answers from the Service's address.
		if isServed && r.leaves(entry) {
			plan.After = append(plan.After, withServer(entry, entry.Backend))
		}
	}
	return plan
}

type pair struct{ client, server netip.AddrPort }

// carried has Cilium's open connections, each with the address that its client called.
type carried struct {
	inOrder []pair
	fronts  map[pair]netip.AddrPort
}

func carriedOf(entries []cilium.Entry) carried {
	type served struct {
		client  netip.AddrPort
		service uint16
	}
	fronts := map[served]netip.AddrPort{}
	for _, entry := range entries {
		if entry.Kind == cilium.ToService && !entry.IsClosing {
			fronts[served{entry.Client, entry.Service}] = entry.Server
		}
	}
	all := carried{fronts: map[pair]netip.AddrPort{}}
	for _, entry := range entries {
		// Only with packets in both directions: a policy may have dropped the first one.
		if entry.Kind == cilium.ToService || entry.IsClosing || !entry.IsAnswered {
			continue
		}
		ends := pair{entry.Client, entry.Server}
		if _, isKnown := all.fronts[ends]; !isKnown {
			all.inOrder, all.fronts[ends] = append(all.inOrder, ends), entry.Server
		}
		if front, isServed := fronts[served{entry.Client, entry.Service}]; isServed && entry.Kind == cilium.Out {
			all.fronts[ends] = front
		}
	}
	return all
}

// ToFlannel plans from the entries of both.
func ToFlannel(settings requests.Settings, tracked []kernel.Tracked, entries []cilium.Entry) (plan Plan) {
	r, all, known := ranges{settings}, carriedOf(entries), map[pair]bool{}
	for _, entry := range tracked {
		known[pair{entry.Client, entry.Server}], known[pair{entry.Peer, entry.Backend}] = true, true
		if !entry.IsOpen {
			continue
		}
		r.pinMasqueraded(&plan, entry)
		front, isCarried := all.fronts[pair{entry.Client, entry.Server}]
		switch {
		// With native routing, conntrack may have seen a connection to another node's pod on any backend of flannel.
		case !isCarried || front == entry.Server || !r.isPod(entry.Client) || r.isHere(entry.Backend):
		case r.inCluster(entry.Server):
			// From then until the switch, what Cilium has translated is dropped. Any later, the pod would reset the answers.
			plan.LastMoment = append(plan.LastMoment, withServer(entry, front))
		default:
			plan.Before = append(plan.Before, withServer(entry, front))
		}
	}
	// Those through a Service first: Cilium may know a connection in both directions, and only one can be inserted.
	for _, isServed := range []bool{true, false} {
		for _, ends := range all.inOrder {
			client, backend, front := ends.client, ends.server, all.fronts[ends]
			if isServed == (front == backend) || !r.inCluster(client) || !r.inCluster(backend) {
				continue
			}
			if known[ends] || known[pair{backend, client}] || known[pair{client, front}] {
				continue
			}
			known[ends] = true
			plan.Before = append(plan.Before, Change{New: kernel.Tracked{Client: client, Server: front, Peer: client, Backend: backend}})
		}
	}
	return plan
}
