package inventory

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file converts between Listener and the two Incus objects that it represents: network forwards and load balancers.

// OfForward converts a network forward to a Listener.
func OfForward(network string, raw incus.NetworkForward) Listener {
	l := Listener{ListenerID: ListenerID{Network: network, Address: raw.ListenAddress}, Description: raw.Description, Config: raw.Config}
	for _, p := range raw.Ports {
		to := Target{Address: p.TargetAddress, Port: p.TargetPort}
		l.Rules = append(l.Rules, Rule{Protocol: p.Protocol, Port: p.ListenPort, Description: p.Description, Targets: []Target{to}})
	}
	return l.withOwners()
}

// AsForward converts the listener to a network forward. Rules without targets are left out.
func (l Listener) AsForward() incus.NetworkForward {
	raw := incus.NetworkForward{ListenAddress: l.Address, Description: l.Description, Config: l.Config, Ports: []incus.NetworkForwardPort{}}
	for _, r := range l.Rules {
		for _, t := range r.Targets {
			raw.Ports = append(raw.Ports, incus.NetworkForwardPort{
				Description: r.Description, Protocol: r.Protocol, ListenPort: r.Port, TargetPort: t.Port, TargetAddress: t.Address,
			})
		}
	}
	return raw
}

// OfLoadBalancer converts a load balancer to a Listener.
func OfLoadBalancer(network string, raw incus.NetworkLoadBalancer) Listener {
	l := Listener{ListenerID: ListenerID{Network: network, Address: raw.ListenAddress, Balanced: true}, Description: raw.Description, Config: raw.Config}
	for _, p := range raw.Ports {
		rule := Rule{Protocol: p.Protocol, Port: p.ListenPort, Description: p.Description}
		for _, b := range raw.Backends {
			if slices.Contains(p.TargetBackend, b.Name) {
				rule.Targets = append(rule.Targets, Target{Name: b.Name, Description: b.Description, Address: b.TargetAddress, Port: b.TargetPort})
			}
		}
		l.Rules = append(l.Rules, rule)
	}
	return l.withOwners()
}

// AsLoadBalancer converts the listener to a load balancer. Rules without targets are left out.
func (l Listener) AsLoadBalancer() incus.NetworkLoadBalancer {
	raw := incus.NetworkLoadBalancer{ListenAddress: l.Address, Description: l.Description, Config: l.Config}
	for _, r := range l.Rules {
		port := incus.NetworkLoadBalancerPort{Description: r.Description, Protocol: r.Protocol, ListenPort: r.Port}
		for _, t := range r.Targets {
			port.TargetBackend = append(port.TargetBackend, t.Name)
			if !slices.ContainsFunc(raw.Backends, func(b incus.NetworkLoadBalancerBackend) bool { return b.Name == t.Name }) {
				backend := incus.NetworkLoadBalancerBackend{Name: t.Name, Description: t.Description, TargetAddress: t.Address, TargetPort: t.Port}
				raw.Backends = append(raw.Backends, backend)
			}
		}
		if len(r.Targets) > 0 {
			raw.Ports = append(raw.Ports, port)
		}
	}
	return raw
}
