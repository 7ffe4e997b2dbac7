package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file reads the endpoints of an App. An endpoint is a stable address for clients. Two types describe it:
//   - A Listener is the Incus object on that address: a network forward (one target) or a load balancer (several targets). Several Apps can share it.
//   - A Forward is the endpoint of one App, that is, its part of a Listener. Despite its name, the type is used for load balancers too.

// Forward is an App's endpoint as read from the server: the ports of a network forward or load balancer that belong to the App.
type Forward struct {
	Network       string
	ListenAddress string
	Ports         []app.Port
	Target        string // the target address; empty if the ports have different targets, and for a load balancer

	Balanced bool     // the endpoint is a load balancer
	Backends []string // for a load balancer: the addresses that are targets of every port
}

// Listener returns the ID of the network forward or load balancer that implements the endpoint.
func (f Forward) Listener() ListenerID { return ListenerID{f.Network, f.ListenAddress, f.Balanced} }

// Serves reports whether the endpoint has the right targets. A network forward must point to one running replica, and a load balancer to all of them.
func (f Forward) Serves(a App) bool {
	reached, missed := false, false
	for _, r := range a.Replicas {
		if r.Active == nil || !r.Active.Running() {
			continue
		}
		if f.Target != "" && slices.Contains(r.Active.Addresses(), f.Target) {
			return true
		}
		if address := r.Active.AddressFor(f.ListenAddress); slices.Contains(f.Backends, address) {
			reached = true
		} else if address != "" {
			missed = true
		}
	}
	return reached && !missed
}

// Forwards lists the endpoints of an App on a network.
func (r Reader) Forwards(ctx context.Context, network, name string) ([]Forward, error) {
	const mayUseOVN = true // also look for load balancers
	return r.endpoints(ctx, network, name, mayUseOVN)
}

// mayUseOVN reports whether the App's network may be an OVN network. Only OVN has load balancers, so false saves a request in each plan. Incus 6.0
// and 7.0 record the addresses of a network device when they start it, but only on OVN, so a running instance without this record rules OVN out.
func (a App) mayUseOVN() bool {
	running := false
	for _, i := range a.Instances() {
		running = running || i.Running()
		for key := range i.Config {
			if strings.HasSuffix(key, ".last_state.ip_addresses") {
				return true
			}
		}
	}
	return !running
}

// endpoints lists the endpoints of the App name on a network. It looks for load balancers only if the App has no network forward, because an App
// never has both kinds on one network.
func (r Reader) endpoints(ctx context.Context, network, name string, mayUseOVN bool) ([]Forward, error) {
	all, err := r.networkForwards(ctx, network)
	owner := r.Owner(name)
	if err == nil && mayUseOVN && !slices.ContainsFunc(all, func(l Listener) bool { return l.Has(owner) }) {
		all, err = r.loadBalancers(ctx, network)
	}
	if errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrInvalid) {
		return nil, nil // networks of this type have no forwards
	}
	if err != nil {
		return nil, fmt.Errorf("could not list the forwards of network %q: %w", network, err)
	}

	var ours []Forward
	for _, l := range all {
		if !l.Has(owner) {
			continue
		}
		if err := app.CheckFormatTag("the endpoint "+l.Address, l.Config); err != nil {
			return nil, err
		}
		ours = append(ours, l.Forward(owner))
	}
	return ours, nil
}

func (r Reader) networkForwards(ctx context.Context, network string) (all []Listener, err error) {
	list, err := r.Incus.GetNetworkForwards(ctx, network)
	for _, raw := range list {
		all = append(all, OfForward(network, raw))
	}
	return all, err
}

func (r Reader) loadBalancers(ctx context.Context, network string) (all []Listener, err error) {
	list, err := r.Incus.GetNetworkLoadBalancers(ctx, network)
	for _, raw := range list {
		all = append(all, OfLoadBalancer(network, raw))
	}
	return all, err
}

// Forward returns the part of the listener that belongs to an App. Each rule of a listener sends one port to its targets. The rules for instances that
// are being drained are left out.
func (l Listener) Forward(owner Owner) Forward {
	f := Forward{Network: l.Network, ListenAddress: l.Address, Balanced: l.Balanced}
	var common []string // the addresses that are targets of every rule so far
	for n, rule := range slices.DeleteFunc(l.RulesOf(owner), func(r Rule) bool { return r.Description == Draining }) {
		var addresses []string
		for _, t := range rule.Targets {
			listen, _ := strconv.Atoi(rule.Port)
			target, _ := strconv.Atoi(t.Port)
			if port := (app.Port{Protocol: rule.Protocol, Listen: listen, Target: cmp.Or(target, listen)}); !slices.Contains(f.Ports, port) {
				f.Ports = append(f.Ports, port)
			}
			addresses = append(addresses, t.Address)
		}
		if n == 0 {
			common = addresses
		} else { // intersect
			common = slices.DeleteFunc(common, func(address string) bool { return !slices.Contains(addresses, address) })
		}
	}

	if l.Balanced {
		f.Backends = slices.Sorted(slices.Values(common))
	} else if len(common) > 0 {
		f.Target = common[0]
	}
	return f
}
