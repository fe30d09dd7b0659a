package probe

import (
	"bytes"
	"errors"
	"time"

	"cni-migrate/node-program/internal/cilium"
	"cni-migrate/node-program/internal/holder"
	"cni-migrate/node-program/internal/requests"
)

// WatchDrops starts Cilium's monitor, whose pipe keeps what it prints.
func (Node) WatchDrops(request requests.WatchDrops) (nothing, error) {
	return holder.Hold(request, request.Token, request.ForMs, func() (nothing, holder.Ender[requests.ReadDropsAnswer], error) {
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
		return nothing{}, func() (requests.ReadDropsAnswer, error) {
			rest, err := monitor.Stop()
			return requests.ReadDropsAnswer{Said: string(append(said, rest...))}, err
		}, nil
	})
}

// ReadDrops ends the monitor.
func (Node) ReadDrops(request requests.ReadDrops) (requests.ReadDropsAnswer, error) {
	return holder.Release[requests.ReadDropsAnswer](request.Token)
}
