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

// checkUplink checks that a load balancer on an OVN network can use the address listen. The address must be reachable through the network's uplink,
// the network that connects it to the outside, and must not be in use there. If the client isn't allowed to read the uplink, the check is left to
// Incus, which runs it when it creates the load balancer.
func checkUplink(ctx context.Context, server Uplinks, network *incus.Network, listen string) ([]inventory.Problem, error) {
	const asError = "" // a problem without a warning title stops the rollout
	problem := func(warningTitle, format string, args ...any) ([]inventory.Problem, error) {
		return []inventory.Problem{{WarningTitle: warningTitle, Err: fmt.Errorf(format, args...)}}, nil
	}

	ip, _ := netip.ParseAddr(listen)
	uplinkName, ipVersion := network.Config["network"], family(ip) // "ipv4" or "ipv6", as in the keys of Incus
	if _, err := netip.ParsePrefix(network.Config[ipVersion+".address"]); err != nil {
		return problem(asError, "network %q has no %s.address, so it can't forward %s: set this key, or choose another listen address",
			network.Name, ipVersion, listen)
	}
	if uplinkName == "" || uplinkName == "none" {
		return problem(asError, "OVN network %q has no uplink, so it can't have a load balancer: choose another network, or remove endpoint", network.Name)
	}

	router := network.Config["volatile.network."+ipVersion+".address"] // the OVN network's own address on the uplink
	uplink, err := server.UseProject("default").GetNetwork(ctx, uplinkName)
	isHidden := errors.Is(err, incus.ErrForbidden) || errors.Is(err, incus.ErrNotFound) || (err == nil && len(uplink.Config) == 0)
	switch {
	case isHidden, listen == router:
		return nil, nil
	case err != nil:
		return nil, err
	}

	// gateway has both the address of the uplink's gateway and its subnet. A physical uplink has it in *.gateway, and a bridge in *.address.
	gateway, err := netip.ParsePrefix(uplink.Config[ipVersion+".gateway"])
	if err != nil {
		gateway, _ = netip.ParsePrefix(uplink.Config[ipVersion+".address"])
	}
	isInSubnet := gateway.Contains(ip)
	switch routes := uplink.Config[ipVersion+".routes"]; {
	case !isInSubnet && !inPrefixes(routes, ip):
		return problem(asError, "listen address %s is outside the routes of uplink %q (%s.routes = %q) and outside its subnet: "+
			"choose an address in one of them, or add the address to the routes", ip, uplinkName, ipVersion, routes)
	case !isInSubnet && uplink.Config["ovn.ingress_mode"] != "routed":
		// The address needs a route on the gateway. OVN 25.03 announces it once, so it works for some seconds even without that route.
		return problem("Endpoint needs a route", "listen address %s is outside the subnet of uplink %q, so OVN doesn't answer neighbor requests for it. "+
			"On the uplink's gateway, route the address through %s, the router of network %q. Or choose an address in the uplink's subnet",
			ip, uplinkName, router, network.Name)
	case gateway.Addr() == ip:
		return problem(asError, "listen address %s is the gateway of uplink %q: choose another address", ip, uplinkName)
	case inRanges(uplink.Config[ipVersion+".ovn.ranges"], ip):
		return problem(asError, "listen address %s is in %s.ovn.ranges of uplink %q, so an OVN network may get it too: choose another address",
			ip, ipVersion, uplinkName)
	case uplink.Type == "bridge" && isInSubnet: // the bridge itself may use the address
		if err := listenable(listen, uplink); err != nil {
			return problem(asError, "%w", err)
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
