package probe

import (
	"bytes"
	"errors"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/orders"
)

// WatchDrops starts Cilium's monitor, whose pipe keeps what it prints.
func (Node) WatchDrops(order orders.WatchDrops) (nothing, error) {
	return hold(order, order.Token, order.ForMs, func() (nothing, ender[orders.ReadDropsAnswer], error) {
		monitor, err := cilium.StartMonitor(true, "--type", "drop")
		if err != nil {
			return nothing{}, nil, err
		}
		var said []byte
		for until := after(3000); !bytes.Contains(said, []byte("Press Ctrl-C")); time.Sleep(20 * time.Millisecond) {
			more, err := monitor.Read()
			if said = append(said, more...); err != nil || time.Now().After(until) {
				_, stopErr := monitor.Stop()
				return nothing{}, nil, errors.Join(errors.New("cilium-dbg monitor did not start"), err, stopErr)
			}
		}
		return nothing{}, func() (orders.ReadDropsAnswer, error) {
			rest, err := monitor.Stop()
			return orders.ReadDropsAnswer{Said: string(append(said, rest...))}, err
		}, nil
	})
}

// ReadDrops ends the monitor.
func (Node) ReadDrops(order orders.ReadDrops) (orders.ReadDropsAnswer, error) {
	return release[orders.ReadDropsAnswer](order.Token)
}
