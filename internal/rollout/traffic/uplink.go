package traffic

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Uplinks is the part of Incus's API for the uplinks of OVN networks, which are always in the default project.
type Uplinks interface {
	UseProject(name string) *incus.Client
}

// checkUplink returns the problems of a load balancer's address on an OVN network. If the client may not read the uplink, Incus checks the
// address when it creates the load balancer.
func checkUplink(ctx context.Context, server Uplinks, network *incus.Network, listen string) ([]inventory.Problem, error) {
	problem := func(notice, format string, args ...any) ([]inventory.Problem, error) {
		return []inventory.Problem{{WarningTitle: notice, Err: fmt.Errorf(format, args...)}}, nil
	}
	ip, _ := netip.ParseAddr(listen)
	name, key := network.Config["network"], family(ip)
	if _, err := netip.ParsePrefix(network.Config[key+".address"]); err != nil {
		return problem("", "network %q has no %s.address, so it can't forward %s: set this key, or choose another listen address", network.Name, key, listen)
	}
	if name == "" || name == "none" {
		return problem("", "OVN network %q has no uplink, so it can't have a load balancer: choose another network, or remove endpoint", network.Name)
	}
	router := network.Config["volatile.network."+key+".address"]
	uplink, err := server.UseProject("default").GetNetwork(ctx, name)
	switch {
	case errors.Is(err, incus.ErrForbidden), errors.Is(err, incus.ErrNotFound), err == nil && len(uplink.Config) == 0, listen == router:
		return nil, nil
	case err != nil:
		return nil, err
	}
	gateway, err := netip.ParsePrefix(uplink.Config[key+".gateway"])
	if err != nil {
		gateway, _ = netip.ParsePrefix(uplink.Config[key+".address"])
	}
	switch routes := uplink.Config[key+".routes"]; {
	case !gateway.Contains(ip) && !inPrefixes(routes, ip):
		return problem("", "listen address %s is outside the routes of uplink %q (%s.routes = %q) and outside its subnet: "+
			"choose an address in one of them, or add the address to the routes", ip, name, key, routes)
	case !gateway.Contains(ip) && uplink.Config["ovn.ingress_mode"] != "routed":
		// OVN 25.03 announces such an address once, so it works for some seconds even without the route.
		return problem("Endpoint needs a route", "listen address %s is outside the subnet of uplink %q, so OVN doesn't answer neighbor requests for it. "+
			"On the uplink's gateway, route the address through %s, the router of network %q. Or choose an address in the uplink's subnet",
			ip, name, router, network.Name)
	case gateway.Addr() == ip:
		return problem("", "listen address %s is the gateway of uplink %q: choose another address", ip, name)
	case inRanges(uplink.Config[key+".ovn.ranges"], ip):
		return problem("", "listen address %s is in %s.ovn.ranges of uplink %q, so an OVN network may get it too: choose another address", ip, key, name)
	case uplink.Type == "bridge" && gateway.Contains(ip):
		if err := listenable(listen, uplink); err != nil {
			return problem("", "%w", err)
		}
	}
	return nil, nil
}

// inPrefixes reports whether ip is in a list such as "10.0.0.0/24,10.0.5.0/28".
func inPrefixes(prefixes string, ip netip.Addr) bool {
	return slices.ContainsFunc(strings.Split(prefixes, ","), func(text string) bool {
		prefix, _ := netip.ParsePrefix(strings.TrimSpace(text))
		return prefix.Contains(ip)
	})
}
