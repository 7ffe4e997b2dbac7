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

// HostAddress is an IP address with global scope on one of a server's interfaces.
type HostAddress struct {
	Address   netip.Addr
	Managed   bool // the interface is a bridge that Incus manages
	Subnet    netip.Prefix
	Interface string
}

// GetHostAddresses returns the global addresses of the server, or of the cluster member selected with UseTarget. It skips the interfaces named in except.
// Interfaces whose names begin with bridgePrefix are assumed to be managed bridges, which saves a slow request for each.
//
// The result lacks the interfaces that Incus hides: all whose names begin with "veth", those of IncusOS, and most others if the client is restricted.
func (c *Client) GetHostAddresses(ctx context.Context, bridgePrefix string, except ...string) ([]HostAddress, error) {
	names, err := c.names(ctx, call{path: apiPath("networks"), target: true})
	if err != nil {
		return nil, err
	}

	var all []HostAddress
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return slices.Contains(except, name) }) {
		managed := strings.HasPrefix(name, bridgePrefix)
		if !managed {
			network, err := c.GetNetwork(ctx, name) // ErrNotFound for a veth interface, such as that of a server in a container
			if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrForbidden) {
				return nil, err
			}
			managed = err == nil && network.Managed
			if managed && network.Type != "bridge" {
				continue // not a host interface, or one whose parent interface is listed too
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
