package incus

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"net/url"
	"path"
	"slices"
)

// HostAddress is a global address of a server.
type HostAddress struct {
	Address netip.Addr
	Managed bool // its interface is a managed bridge
	Subnet  netip.Prefix
}

// GetHostAddresses returns the global addresses of the server, or of the cluster member selected with UseTarget. It lacks those of the
// interfaces that Incus doesn't show: all whose names begin with "veth", and most others if the client is restricted.
func (c *Client) GetHostAddresses(ctx context.Context) ([]HostAddress, error) {
	networks, err := c.GetNetworks(ctx)
	if err != nil {
		return nil, err
	}
	var links []string // unlike the recursive list, they include veth interfaces, such as those of a server that runs in a container
	if _, err := c.get(ctx, call{path: apiPath("networks"), target: true}, &links); err != nil {
		return nil, err
	}
	var all []HostAddress
	for _, link := range links {
		parsed, err := url.Parse(link)
		if err != nil {
			return nil, err
		}
		name := path.Base(parsed.Path)
		at := slices.IndexFunc(networks, func(n Network) bool { return n.Name == name && n.Managed })
		if at >= 0 && networks[at].Type != "bridge" {
			continue // it is no interface, or its parent is listed too
		}
		var state InstanceStateNetwork
		_, err = c.get(ctx, call{path: apiPath("networks", name, "state"), target: true}, &state)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		for _, a := range state.Addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil && a.Scope == "global" {
				subnet, _ := netip.ParsePrefix(a.Address + "/" + a.Netmask)
				all = append(all, HostAddress{ip, at >= 0, cmp.Or(subnet, netip.PrefixFrom(ip, ip.BitLen()))})
			}
		}
	}
	return all, nil
}

// GetInstancesOfAllProjects lists the instances of all projects that the client may read, without their state.
func (c *Client) GetInstancesOfAllProjects(ctx context.Context) ([]Instance, error) {
	return sharedList[Instance](ctx, c, call{path: apiPath("instances"), query: url.Values{"recursion": {"1"}, "all-projects": {"true"}}, global: true})
}
