package baseline

import (
	"cni-migrate/node-program/internal/holder"
	"cni-migrate/node-program/internal/openings"
	"cni-migrate/node-program/internal/requests"
)

// WatchOpenings begins to listen to how the connections on this node begin.
func (Node) WatchOpenings(request requests.WatchOpenings) (requests.Nothing, error) {
	return holder.Hold(request, request.Token, request.ForMs, func() (requests.Nothing, holder.Ender[requests.ReadOpeningsAnswer], error) {
		end, err := openings.Listen()
		return requests.Nothing{}, func() (requests.ReadOpeningsAnswer, error) { return end(), nil }, err
	})
}

// ReadOpenings ends the listening.
func (Node) ReadOpenings(request requests.ReadOpenings) (requests.ReadOpeningsAnswer, error) {
	return holder.Release[requests.ReadOpeningsAnswer](request.Token)
}
