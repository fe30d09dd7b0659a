// Package requests reads what migrate tells a node, and writes the answer. Both are JSON.
package requests

import (
	"encoding/json"
	"encoding/json/jsontext"
	answers "encoding/json/v2"
	"fmt"
	"io"
	"net/netip"

	"cni-migrate/node-program/internal/errs"
)

// Network carries the pods: flannel or cilium.
type Network string

// Nothing stands for a request or an answer without fields.
type Nothing struct{}

// mostBytes limits a request. The routes of 2,000 dual-stack nodes take 2 MB.
const mostBytes = 16 << 20

type handler func(*json.Decoder) (any, error)

// Handlers has the requests of one subject.
type Handlers map[string]handler

func handle[Given, Answer any](carryOut func(Given) (Answer, error)) handler {
	return func(input *json.Decoder) (any, error) {
		var given Given
		if err := input.Decode(&given); err != nil {
			return nil, fmt.Errorf("the request can't be read: %w", err)
		}
		return carryOut(given)
	}
}

// CarryOut reads a request, carries it out and writes the answer. It does nothing unless the request has arrived whole.
func (handlers Handlers) CarryOut(name string, input io.Reader, output io.Writer) error {
	carryOut, isKnown := handlers[name]
	if !isKnown {
		return fmt.Errorf("unknown request: %s", name)
	}
	decoder := json.NewDecoder(io.LimitReader(input, mostBytes))
	decoder.DisallowUnknownFields()
	answer, err := carryOut(decoder)
	if err != nil {
		return err
	}
	// This version writes an empty list as one, not as null.
	return errs.Wrap(answers.MarshalEncode(jsontext.NewEncoder(output, jsontext.AllowInvalidUTF8(true)), answer), "writing the answer")
}

// UnmarshalText reads a network's name. It refuses any other word, so that none reaches a path or a file.
func (network *Network) UnmarshalText(text []byte) error {
	named := Network(text)
	if named != Flannel && named != Cilium {
		return fmt.Errorf("%q is no network", text)
	}
	*network = named
	return nil
}

// FamilyOf returns the family of this address. It is zero if the cluster has none such.
func (settings Settings) FamilyOf(address netip.Addr) Family {
	for _, family := range settings.Families {
		if family.Router.Is4() == address.Is4() {
			return family
		}
	}
	return Family{}
}
