package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Forward is an endpoint on the server: a network forward from an address to an instance.
type Forward struct {
	Network       string
	ListenAddress string
	Ports         []app.Port
	Target        string // address; empty if the ports have different targets
}

// Forwards lists the endpoints of an App on a network.
func (r Reader) Forwards(ctx context.Context, network, name string) ([]Forward, error) {
	list, err := r.RawForwards(ctx, network, name)
	var ours []Forward
	for _, raw := range list {
		ours = append(ours, ReadForward(network, raw))
	}
	return ours, err
}

// RawForwards is like Forwards, but returns the Incus API objects.
func (r Reader) RawForwards(ctx context.Context, network, name string) ([]incus.NetworkForward, error) {
	list, err := r.Incus.GetNetworkForwards(ctx, network)
	if errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrInvalid) {
		return nil, nil // networks of this type have no forwards
	}
	if err != nil {
		return nil, fmt.Errorf("could not list the forwards of network %q: %w", network, err)
	}
	list = slices.DeleteFunc(list, func(raw incus.NetworkForward) bool { return !r.Owns(raw, name) })
	for _, raw := range list {
		if err := app.CheckFormatTag("the endpoint "+raw.ListenAddress, raw.Config); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// Owns reports whether a forward is an endpoint of an App. It also compares the project, because Apps of different projects may have the
// same name and share a network.
func (r Reader) Owns(f incus.NetworkForward, name string) bool {
	return f.Config[app.KeyApp] == name && f.Config[app.KeyProject] == r.Project()
}

// ReadForward converts an Incus network forward to a Forward.
func ReadForward(network string, raw incus.NetworkForward) Forward {
	f := Forward{Network: network, ListenAddress: raw.ListenAddress}
	for n, port := range raw.Ports {
		listen, _ := strconv.Atoi(port.ListenPort)
		target, _ := strconv.Atoi(port.TargetPort)
		if target == 0 {
			target = listen
		}
		f.Ports = append(f.Ports, app.Port{Protocol: port.Protocol, Listen: listen, Target: target})
		if n == 0 {
			f.Target = port.TargetAddress
		} else if f.Target != port.TargetAddress {
			f.Target = ""
		}
	}
	return f
}
