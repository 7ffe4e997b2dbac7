package traffic

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Uplinks is the part of Incus's API for the uplinks of OVN networks, which are always in the default project.
type Uplinks interface {
	UseProject(name string) *incus.Client
}

// checkUplink returns the reason why an OVN network can't have a load balancer on an address, or "". If the client may not read the uplink,
// Incus checks the address when it creates the load balancer.
func checkUplink(ctx context.Context, server Uplinks, network *incus.Network, listen string) (string, error) {
	ip, _ := netip.ParseAddr(listen)
	name, key := network.Config["network"], family(ip)
	if _, err := netip.ParsePrefix(network.Config[key+".address"]); err != nil {
		return fmt.Sprintf("network %q has no %s.address, so it can't forward %s: set this key, or choose another listen address", network.Name, key, listen), nil
	}
	if name == "" || name == "none" {
		return fmt.Sprintf("OVN network %q has no uplink, so it can't have a load balancer: choose another network, or remove endpoint", network.Name), nil
	}
	uplink, err := server.UseProject("default").GetNetwork(ctx, name)
	switch {
	case errors.Is(err, incus.ErrForbidden), errors.Is(err, incus.ErrNotFound), err == nil && len(uplink.Config) == 0:
		return "", nil
	case err != nil:
		return "", err
	case listen == network.Config["volatile.network."+key+".address"]: // the address of the network's router
		return "", nil
	}
	return notRouted(ip, uplink), nil
}

// notRouted returns the reason why an uplink doesn't allow a listen address, or "".
func notRouted(ip netip.Addr, uplink *incus.Network) string {
	key := family(ip)
	routes := uplink.Config[key+".routes"]
	for route := range strings.SplitSeq(routes, ",") {
		if prefix, _ := netip.ParsePrefix(strings.TrimSpace(route)); prefix.Contains(ip) {
			return ""
		}
	}
	gateway, err := netip.ParsePrefix(uplink.Config[key+".gateway"])
	if err != nil {
		gateway, _ = netip.ParsePrefix(uplink.Config[key+".address"])
	}
	switch {
	case !gateway.Contains(ip):
		return fmt.Sprintf("listen address %s is outside the routes of uplink %q (%s.routes = %q) and outside its subnet: "+
			"choose an address in these routes, or add the address to them", ip, uplink.Name, key, routes)
	case gateway.Addr() == ip:
		return fmt.Sprintf("listen address %s is the gateway of uplink %q: choose another address", ip, uplink.Name)
	case inRanges(uplink.Config[key+".ovn.ranges"], ip):
		return fmt.Sprintf("listen address %s is in %s.ovn.ranges of uplink %q, so an OVN network may get it too: choose another address", ip, key, uplink.Name)
	case uplink.Type == "bridge":
		if err := listenable(ip.String(), uplink); err != nil {
			return err.Error()
		}
	}
	return ""
}
