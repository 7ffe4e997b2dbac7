package traffic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Networks is the part of Incus's API for networks.
type Networks interface {
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
}

// Check returns the problems that would keep the endpoint from working. Set replaces if the apply will replace instances.
func (e *Endpoint) Check(ctx context.Context, uplinks Uplinks, cluster, replaces bool) ([]inventory.Problem, error) {
	problem := func(format string, args ...any) ([]inventory.Problem, error) {
		return []inventory.Problem{{Err: fmt.Errorf(format, args...)}}, nil
	}
	for _, f := range e.Before.Forwards {
		if e.Network != "" && f.Network != e.Network && replaces {
			return problem("%w: endpoint %s can't move from network %q to %q while instances are replaced. "+
				"Remove endpoint and apply, change network and apply, then add endpoint again", inventory.ErrRefused, f.ListenAddress, f.Network, e.Network)
		}
	}
	network, at := e.Attached, e.id()
	switch {
	case e.Network == "":
		return problem("endpoint needs a managed bridge or an OVN network: set the argument network to one, " +
			"or use a profile whose network device is on such a network")
	case network == nil:
		return []inventory.Problem{{Missing: true, Err: fmt.Errorf("endpoint needs network %q, which does not exist", e.Network)}}, nil
	case cluster && !at.Balanced:
		return problem("%w: endpoint is not supported on network %q: in a cluster, a bridge forwards only to instances on the same node. "+
			"Use ports instead, endpoint.vrrp with an App of type haproxy, or an OVN network", inventory.ErrRefused, e.Network)
	case !at.Balanced && (!network.Managed || network.Type != "bridge"):
		return problem("endpoint needs a managed bridge or an OVN network, but network %q has the type %s: choose another network, or remove endpoint",
			e.Network, network.Type)
	}
	if len(network.Config) == 0 {
		// Every managed bridge has a configuration. The server hides it from clients that aren't allowed to change the network.
		return problem("%w: endpoint needs a forward on network %q, which this client is not allowed to change: "+
			"its certificate is restricted and doesn't include the network's project. Use an unrestricted client certificate, or remove endpoint",
			incus.ErrForbidden, e.Network)
	}
	switch f, there := e.current(); {
	case there && f.Listener() == at && slices.Equal(f.Ports, e.Want.Ports):
		return nil, nil
	case there && f.Listener() == at:
	case at.Balanced:
		ofAddress, err := checkUplink(ctx, uplinks, network, at.Address)
		if err != nil {
			return nil, err
		}
		ofPorts, err := e.conflicts(ctx)
		return append(ofAddress, ofPorts...), err
	default:
		if err := listenable(at.Address, network); err != nil {
			return problem("%w", err)
		}
	}
	return e.conflicts(ctx)
}

// conflicts returns a problem if the address, or one of the configured ports, is in use.
func (e *Endpoint) conflicts(ctx context.Context) ([]inventory.Problem, error) {
	s := listeners{incus: e.Incus, owner: e.Reader.Owner(e.Before.Name)}
	have, err := s.read(ctx, e.id())
	if err == nil && have.Balanced && !have.Exists() { // a forward would be in the way too
		have, err = s.read(ctx, inventory.ListenerID{Network: have.Network, Address: have.Address})
	}
	if err != nil {
		return nil, err
	}
	holder, err := s.checkConflict(have, rulesFor(e.Want.Ports, ""))
	if err == nil {
		return nil, nil
	}
	p := inventory.Problem{Err: err}
	if project, name := holder.Split(); project == e.Reader.Project() {
		p.Holder = name
	}
	return []inventory.Problem{p}, nil
}

// CheckFloating returns the reasons why the App's replicas can't share a VRRP address on a network.
func CheckFloating(ctx context.Context, networks Networks, project inventory.Project, name, network string,
	want renderer.Floating, cluster bool,
) ([]inventory.Problem, error) {
	address, router := inventory.FloatingOf(map[string]string{app.KeyFloating: inventory.FloatingTag(want)})
	all, err := checkBridge(ctx, networks, network, address, cluster)
	if err != nil {
		return nil, err
	}
	reported := map[string]bool{}
	for _, raw := range project.Instances {
		other := raw.Config[app.KeyApp]
		theirs, id := inventory.FloatingOf(raw.Config)
		if theirs == "" || other == name || reported[other] || !isOn(raw, network) {
			continue
		}
		switch {
		case theirs == address:
			reported[other] = true
			all = append(all, inventory.Problem{Holder: other, Err: fmt.Errorf("%w: address %s is used by App %q: choose another address", inventory.ErrRefused, address, other)})
		case id == router:
			reported[other] = true
			all = append(all, inventory.Problem{Holder: other, Err: fmt.Errorf("%w: vrrp router_id %s is used by App %q for its address %s: choose another router_id", inventory.ErrRefused, router, other, theirs)})
		}
	}
	return all, nil
}

// isOn reports whether an instance has a device on a managed network, or for an empty name, on any other network.
func isOn(raw incus.Instance, network string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(raw.ExpandedDevices)), func(device map[string]string) bool {
		return device["type"] == "nic" && app.NetworkOf(device) == network
	})
}

// checkBridge returns the reasons why replicas can't share a VRRP address on a managed bridge.
func checkBridge(ctx context.Context, networks Networks, name, address string, cluster bool) ([]inventory.Problem, error) {
	if name == "" {
		return nil, nil
	}
	network, err := networks.GetNetwork(ctx, name)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, err
	}
	if err != nil || !network.Managed || network.Type != "bridge" {
		return nil, nil
	}
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil, fmt.Errorf("address %q is not an IP address", address)
	}
	// NAT may rewrite the VRRP packets between the replicas. Each replica then takes the address.
	if ip.Is4() && network.Config["ipv4.nat"] == "true" {
		instead := "remove vrrp, since endpoint works without it on a managed bridge"
		if cluster {
			instead = "add a device on your LAN to devices, and name it in vrrp.interface. See " + app.ManualURL + "guides/clusters.md#vrrp"
		}
		return []inventory.Problem{{Err: fmt.Errorf("%w: vrrp doesn't work on network %q, which uses NAT: %s", inventory.ErrRefused, name, instead)}}, nil
	}
	if own := network.Config[family(ip)+".address"]; own == "" || own == "none" {
		return nil, nil
	}
	if err := listenable(address, network); err != nil {
		return []inventory.Problem{{Err: err}}, nil
	}
	return nil, nil
}

func family(ip netip.Addr) string {
	if ip.Is6() {
		return "ipv6"
	}
	return "ipv4"
}

// listenable returns an error if a network can't listen on an address.
func listenable(listen string, network *incus.Network) error {
	ip, err := netip.ParseAddr(listen)
	if err != nil {
		return fmt.Errorf("listen address %q is not an IP address", listen)
	}
	key := family(ip) + ".address"
	own, err := netip.ParsePrefix(network.Config[key])
	switch {
	case err != nil:
		return fmt.Errorf("network %q has %s = %q, so it can't forward %s: set this key to an address, or choose another listen address", network.Name, key, network.Config[key], listen)
	case own.Addr() == ip:
		return fmt.Errorf("listen address %s is the bridge's own address on network %q: choose another address", listen, network.Name)
	case own.Masked().Addr() == ip && own.Bits() < own.Addr().BitLen():
		return fmt.Errorf("listen address %s is the network address of %q", listen, network.Name)
	case Broadcast(own) == ip:
		return fmt.Errorf("listen address %s is the broadcast address of network %q", listen, network.Name)
	case leases(network, own, ip):
		return fmt.Errorf("listen address %s is in the DHCP range of network %q, so an instance may get it too: choose an address outside that range, or exclude the address with the network's %s.dhcp.ranges", listen, network.Name, family(ip))
	}
	return nil
}

// leases reports whether the network's DHCP server may assign ip to an instance. If no DHCP ranges are set, Incus uses the whole IPv4 subnet.
func leases(network *incus.Network, subnet netip.Prefix, ip netip.Addr) bool {
	ranges := network.Config[family(ip)+".dhcp.ranges"]
	switch {
	case network.Config[family(ip)+".dhcp"] == "false":
		return false
	case ranges == "":
		return ip.Is4() && subnet.Contains(ip)
	}
	return inRanges(ranges, ip)
}

// inRanges reports whether ip is in a list such as "10.0.0.2-10.0.0.9,10.0.0.20".
func inRanges(ranges string, ip netip.Addr) bool {
	for span := range strings.SplitSeq(ranges, ",") {
		first, last, _ := strings.Cut(strings.TrimSpace(span), "-")
		from, err := netip.ParseAddr(first)
		to, wrong := netip.ParseAddr(cmp.Or(last, first))
		if err == nil && wrong == nil && from.Compare(ip) <= 0 && ip.Compare(to) <= 0 {
			return true
		}
	}
	return false
}

// Broadcast returns the broadcast address of an IPv4 network. It returns netip.Addr{} if there is none: for IPv6, /31 and /32.
func Broadcast(prefix netip.Prefix) netip.Addr {
	if !prefix.Addr().Is4() || prefix.Bits() > 30 {
		return netip.Addr{}
	}
	bytes := prefix.Masked().Addr().As4()
	for bit := prefix.Bits(); bit < 32; bit++ {
		bytes[bit/8] |= 1 << (7 - bit%8)
	}
	return netip.AddrFrom4(bytes)
}
