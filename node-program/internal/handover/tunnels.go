package handover

import (
	"errors"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/kernel"
	"cni-migrate/node-program/internal/requests"
	"cni-migrate/node-program/internal/store"
)

// headerBytes are those of IPv4 and ICMP.
const headerBytes = 28

func encryptedBytes() (int, error) {
	return store.Number("/sys/class/net/cilium_wg0/statistics/tx_bytes")
}

// answers tells whether a ping is answered within a second. None is if the node lacks the address to send it from.
func answers(from, to netip.Addr, payloadBytes int) (bool, error) {
	isAnswered, err := kernel.Ping(from, to, payloadBytes, time.Now().Add(time.Second))
	return isAnswered, errs.Ignore(err, unix.EADDRNOTAVAIL)
}

// tryTunnel sends a packet as large as a pod's through Cilium's tunnel to a peer's router: layout.ts has the route.
// One to its address on flannel shows whether that node answers pings.
func (node *Node) tryTunnel(peer requests.Peer, encryptedBefore int) (result string, err error) {
	mtu := node.settings.CiliumMTU
	isAnswered, err := answers(node.settings.Families[0].Router, peer.Router, mtu-headerBytes)
	if err != nil {
		return "unknown", err
	}
	if !isAnswered {
		if isAnswered, err := answers(netip.Addr{}, peer.Flannel, 0); !isAnswered {
			return "unknown", err
		}
		return "stuck", nil
	}
	if node.settings.Fence.Port == 0 {
		return "passed", nil
	}
	switch encrypted, err := encryptedBytes(); {
	case err != nil:
		return "unknown", err
	case encrypted < encryptedBefore+mtu:
		return "clear", nil
	}
	return "passed", nil
}

// tryTunnels tries those to all peers at the same time.
func (node *Node) tryTunnels() ([]requests.Tunnel, error) {
	if hasTunnel, err := kernel.Has("cilium_vxlan"); !hasTunnel || !node.hasKeeper() {
		return nil, err
	}
	peers, peersErr := node.state.Peers()
	before, err := encryptedBytes()
	if err := errors.Join(peersErr, err); err != nil {
		return nil, err
	}
	tunnels := make([]requests.Tunnel, len(peers))
	var trying sync.WaitGroup
	for at, peer := range peers {
		trying.Go(func() {
			result, err := node.tryTunnel(peer, before)
			errs.Warn(err)
			tunnels[at] = requests.Tunnel{Peer: peer.Router, Result: result}
		})
	}
	trying.Wait()
	return tunnels, nil
}
