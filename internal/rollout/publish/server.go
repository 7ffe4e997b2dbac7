package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus is the part of Incus's API that tells where ports can be published.
type Incus interface {
	Project() string
	UseTarget(member string) *incus.Client
	ExecInstance(ctx context.Context, name string, post incus.ExecPost) (incus.ExecResult, error)
	GetServer(ctx context.Context) (*incus.Server, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetNetworkNames(ctx context.Context) ([]string, error)
	GetNetworkForwards(ctx context.Context, network string) ([]incus.NetworkForward, error)
	GetInstancesOfAllProjects(ctx context.Context) ([]incus.Instance, error)
}

// dynamicExtension came with the releases that find the address of an instance for NAT: 7.0.1 and 7.2. Earlier ones need a static address.
const dynamicExtension = "oci_network_config"

// Backend is an instance that publishes ports, or will.
type Backend struct {
	App     string
	Node    string // ignored on a standalone server; empty if it isn't chosen yet
	VM      bool
	Service bool                         // of a stack, whose bridge has no IPv6. As in Docker, a relay serves those clients.
	Devices map[string]map[string]string // with those of profiles
}

// refusal is a reason why ports can't be published, unlike a failure to ask the server.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == inventory.ErrRefused }

func (r refusal) Unwrap() error { return r.error }

// ErrNoNetwork means that an instance is on no network for NAT.
var ErrNoNetwork = errors.New("NAT needs a network")

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// server reads each fact once. It is not safe for concurrent use.
type server struct {
	Incus
	networks  map[string]*incus.Network
	addresses map[string][]incus.HostAddress // by node
}

func newServer(client Incus) *server {
	return &server{client, map[string]*incus.Network{}, map[string][]incus.HostAddress{}}
}

// bindings returns the addresses on which an instance publishes a port.
func (s *server) bindings(ctx context.Context, to Backend, p app.Published) ([]app.Published, error) {
	var all []app.Published
	add := func(address netip.Addr) {
		one := p
		one.Address = address
		all = append(all, one)
	}
	switch address, relayed := p.Loopback(); {
	case to.Service && p.Address.Is6():
		return []app.Published{p}, nil
	case to.Service && relayed && !p.Address.IsValid() && !p.Has(p.Protocol, 53): // that socket also takes the clients on 127.0.0.1
		add(netip.IPv6Unspecified())
	case relayed && !to.VM:
		add(address)
	}
	if p.Address.IsLoopback() {
		if to.VM {
			return nil, refuse("Incus can't publish ports of a virtual machine on a loopback address. Choose another address")
		}
		return all, nil
	}
	var reasons []error
	wildcards := []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()}
	wildcards = slices.DeleteFunc(wildcards, func(w netip.Addr) bool {
		return (p.Address.IsValid() && p.Address.Is4() != w.Is4()) || (to.Service && w.Is6())
	})
	for _, wildcard := range wildcards {
		addresses, err := s.natAddresses(ctx, to, p, wildcard)
		if errors.As(err, new(refusal)) {
			reasons = append(reasons, err)
		} else if err != nil {
			return nil, err
		}
		for _, address := range addresses {
			add(address)
		}
	}
	if len(reasons) == len(wildcards) {
		return nil, reasons[0]
	}
	return all, nil
}

// natAddresses returns the listen addresses of a port's NAT devices, for the IP version of wildcard.
func (s *server) natAddresses(ctx context.Context, to Backend, p app.Published, wildcard netip.Addr) ([]netip.Addr, error) {
	info, err := s.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkNAT(ctx, info, to.Devices, wildcard); err != nil {
		return nil, err
	}
	if !p.Wildcard() {
		return []netip.Addr{p.Address}, nil
	}
	// A wildcard includes the addresses of managed bridges, where their DNS and DHCP servers listen. In 7.0.1, 7.2 and 7.3, it even
	// captures connections that only pass through the server.
	if info.HasExtension(incus.RecommendedExtension) && !p.Has(p.Protocol, 53) && !p.HasDHCP() {
		return []netip.Addr{wildcard}, nil
	}
	if info.Environment.ServerClustered && to.Node == "" {
		return nil, nil
	}
	addresses, err := s.addressesOf(ctx, to.Node)
	if err != nil {
		return nil, err
	}
	var outer []netip.Addr
	for _, a := range addresses {
		if !a.Managed && a.Address.Is4() == wildcard.Is4() {
			outer = append(outer, a.Address)
		}
	}
	if len(outer) == 0 {
		return nil, refuse("it needs the addresses of the server, and Incus shows none to this client. Name the address, as in \"192.168.1.10:%s:%s/%s\"",
			p.ListenText(), p.TargetText(), p.Protocol)
	}
	return outer, nil
}

// checkNAT returns a refusal unless the answers of an instance pass through the server, for the IP version of wildcard. Incus takes the
// network device with a static address, or else any that is on a bridge.
func (s *server) checkNAT(ctx context.Context, info *incus.Server, devices map[string]map[string]string, wildcard netip.Addr) error {
	key, version := "ipv6.address", "IPv6"
	if wildcard.Is4() {
		key, version = "ipv4.address", "IPv4"
	}
	const instead = "Use a managed bridge such as incusbr0, or reach the App at its own address or through the argument endpoint"
	var good, bad string
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		nic := devices[name]
		if nic["type"] != "nic" || nic[key] == "none" {
			continue
		}
		bridged, gateway, err := s.routes(ctx, nic, key)
		switch {
		case err != nil:
			return err
		case gateway && nic[key] != "":
			return nil
		case gateway && bridged:
			good = name
		case bridged:
			bad = name
		}
	}
	switch {
	case good == "":
		return refuse("%w on which the server is the %s gateway of the instance, and the instance is on none. %s", ErrNoNetwork, version, instead)
	case bad != "":
		return refuse("Incus could choose the device %s for NAT, on whose bridge the server is not the gateway. Give the device %s a static %s", bad, good, key)
	case !info.HasExtension(dynamicExtension):
		return refuse("Incus %s does NAT only for an instance with a static address. Upgrade Incus to %s, give the device %s a static %s, "+
			"or use the argument endpoint with an address of the server.\n%s",
			info.Environment.ServerVersion, info.Recommended(), good, key, info.WhereToUpgrade())
	}
	return nil
}

// routes reports whether a network device is on a bridge, and whether the server is its gateway. key is "ipv4.address" or "ipv6.address".
func (s *server) routes(ctx context.Context, nic map[string]string, key string) (bridged, gateway bool, err error) {
	name := cmp.Or(nic["network"], nic["parent"])
	if nic["network"] == "" && nic["nictype"] != "bridged" {
		return false, nic["nictype"] == "routed", nil
	}
	if s.networks[name] == nil {
		s.networks[name], err = s.GetNetwork(ctx, name)
		if err != nil {
			return false, false, fmt.Errorf("could not read network %s: %w", name, err)
		}
	}
	network := s.networks[name]
	if bridged = network.Type == "bridge" || nic["nictype"] == "bridged"; !bridged || !network.Managed {
		return bridged, false, nil
	}
	if len(network.Config) == 0 { // hidden from a restricted client
		return true, key == "ipv4.address", nil
	}
	return true, network.Config[key] != "" && network.Config[key] != "none", nil
}

func (s *server) addressesOf(ctx context.Context, node string) ([]incus.HostAddress, error) {
	if known, read := s.addresses[node]; read {
		return known, nil
	}
	info, err := s.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	target := ""
	if info.Environment.ServerClustered {
		target = node
	}
	addresses, err := s.UseTarget(target).GetHostAddresses(ctx, app.BridgePrefix)
	if err != nil && !errors.Is(err, incus.ErrForbidden) {
		return nil, fmt.Errorf("could not read the addresses of the server: %w", err)
	}
	s.addresses[node] = addresses
	return addresses, nil
}
