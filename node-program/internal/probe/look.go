package probe

import (
	"bytes"
	"errors"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/orders"
	"cni-migrate/node-program/internal/pods"
)

// WatchDrops lets the monitor's pipe keep what it prints.
func (Node) WatchDrops(order orders.WatchDrops) (nothing, error) {
	return hold(order, order.Token, order.ForMs, func() (_ nothing, end func() orders.ReadDropsAnswer, err error) {
		monitor, err := cilium.StartMonitor(true, "--type", "drop")
		if err != nil {
			return nothing{}, nil, err
		}
		var said []byte
		for until := after(3000); !bytes.Contains(said, []byte("Press Ctrl-C")); time.Sleep(20 * time.Millisecond) {
			if said = append(said, monitor.Read()...); time.Now().After(until) {
				monitor.Stop()
				return nothing{}, nil, errors.New("cilium-dbg monitor did not start")
			}
		}
		return nothing{}, func() orders.ReadDropsAnswer {
			return orders.ReadDropsAnswer{Said: string(append(said, monitor.Stop()...))}
		}, nil
	})
}

// ReadDrops ends the monitor.
func (Node) ReadDrops(order orders.ReadDrops) (orders.ReadDropsAnswer, error) {
	return release[orders.ReadDropsAnswer](order.Token)
}

// ReadAttachments sends nothing else of a pod: its annotations may be secret.
func (Node) ReadAttachments(order orders.ReadAttachments) (answer orders.ReadAttachmentsAnswer, _ error) {
	for _, pod := range pods.Since(after(-order.WithinMs)) {
		answer.Pods = append(answer.Pods, orders.Attachment{Name: pod.String(), IP: pod.Addresses[0], Netns: pod.Netns})
	}
	return answer, nil
}
