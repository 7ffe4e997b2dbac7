package incus

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// HostAddress is a global address of a server.
type HostAddress struct {
	Address   netip.Addr
	Managed   bool // its interface is a managed bridge
	Subnet    netip.Prefix
	Interface string
}

// GetHostAddresses returns the global addresses of the server, or of the cluster member selected with UseTarget. Incus hides some
// interfaces: all whose names begin with "veth", those of IncusOS, and most others if the client is restricted. Of their addresses, the result has
// those on which the API listens, without the size of their subnets.
// To save a slow request for each, it takes the interfaces whose names begin with bridgePrefix for managed bridges.
func (c *Client) GetHostAddresses(ctx context.Context, bridgePrefix string, except ...string) ([]HostAddress, error) {
	names, err := c.names(ctx, call{path: apiPath("networks"), target: true})
	if err != nil {
		return nil, err
	}
	var all []HostAddress
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return slices.Contains(except, name) }) {
		managed := strings.HasPrefix(name, bridgePrefix)
		if !managed {
			network, err := c.GetNetwork(ctx, name) // it doesn't find a veth interface, such as that of a server that runs in a container
			if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrForbidden) {
				return nil, err
			}
			managed = err == nil && network.Managed
			if managed && network.Type != "bridge" {
				continue // it is no interface, or its parent is listed too
			}
		}

		var state InstanceStateNetwork
		_, err = c.get(ctx, call{path: apiPath("networks", name, "state"), target: true}, &state)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		for _, a := range state.Addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil && a.Scope == "global" {
				subnet, _ := netip.ParsePrefix(a.Address + "/" + a.Netmask)
				all = append(all, HostAddress{ip, managed, cmp.Or(subnet, netip.PrefixFrom(ip, ip.BitLen())), name})
			}
		}
	}
	return all, nil
}

// GetInstancesOfAllProjects lists the instances of all projects that the client may read, without their state.
func (c *Client) GetInstancesOfAllProjects(ctx context.Context) ([]Instance, error) {
	return sharedList[Instance](ctx, c, call{path: apiPath("instances"), query: url.Values{"recursion": {"1"}, "all-projects": {"true"}}, global: true})
}
