package handover

import (
	"net/netip"
	"sync"
	"time"

	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/store"
)

// Of IPv4 and ICMP.
const headerBytes = 28

func encryptedBytes() int { return store.Number("/sys/class/net/cilium_wg0/statistics/tx_bytes") }

func answers(from, to netip.Addr, payloadBytes int) bool {
	isAnswered, _ := kernel.Ping(from, to, payloadBytes, time.Now().Add(time.Second))
	return isAnswered
}

// A packet as large as a pod's goes through Cilium's tunnel to each peer's router: layout.ts has the route.
// One to its address on flannel shows whether that node answers pings.
func (node *Node) tryTunnels() []orders.Tunnel {
	if !node.hasKeeper() || !kernel.Has("cilium_vxlan") {
		return nil
	}
	peers, mtu, before := store.Peers(), node.settings.CiliumMTU, encryptedBytes()
	tunnels := make([]orders.Tunnel, len(peers))
	var trying sync.WaitGroup
	for at, peer := range peers {
		trying.Go(func() {
			result := "unknown"
			if answers(node.settings.Families[0].Router, peer.Router, mtu-headerBytes) {
				if result = "passed"; node.settings.Fence.Port != 0 && encryptedBytes() < before+mtu {
					result = "clear"
				}
			} else if answers(netip.Addr{}, peer.Flannel, 0) {
				result = "stuck"
			}
			tunnels[at] = orders.Tunnel{Peer: peer.Router, Result: result}
		})
	}
	trying.Wait()
	return tunnels
}
