package incus

import (
	"context"
	"errors"
	"net/netip"
	"net/url"
)

// HostAddress is a global address of a server.
type HostAddress struct {
	Address netip.Addr
	Managed bool // its interface is a managed bridge
}

// GetHostAddresses returns the global addresses of the server, or of the cluster member selected with UseTarget. It lacks those of the
// interfaces that Incus doesn't show: all whose names begin with "veth", and most others if the client is restricted.
func (c *Client) GetHostAddresses(ctx context.Context) ([]HostAddress, error) {
	var networks []Network
	err := listed(func() error {
		_, err := c.get(ctx, call{path: apiPath("networks"), query: url.Values{"recursion": {"1"}}, target: true}, &networks)
		return err
	})
	if err != nil {
		return nil, err
	}
	var all []HostAddress
	for _, network := range networks {
		if network.Managed && network.Type != "bridge" {
			continue // it is no interface, or its parent is listed too
		}
		var state InstanceStateNetwork
		_, err := c.get(ctx, call{path: apiPath("networks", network.Name, "state"), target: true}, &state)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		for _, a := range state.Addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil && a.Scope == "global" {
				all = append(all, HostAddress{ip, network.Managed})
			}
		}
	}
	return all, nil
}

// GetInstancesOfAllProjects lists the instances of all projects that the client may read, without their state.
func (c *Client) GetInstancesOfAllProjects(ctx context.Context) ([]Instance, error) {
	return sharedList[Instance](ctx, c, call{path: apiPath("instances"), query: url.Values{"recursion": {"1"}, "all-projects": {"true"}}, global: true})
}
