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

// This file works out the bindings of a published port: the host addresses on which its NAT devices and relays must listen. They depend on the
// instance's network and on the version of Incus.

// Incus is the part of Incus's API that this package uses to find out where ports can be published.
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

// dynamicNATExtension identifies the releases of Incus that can do NAT to an instance with a dynamic address: 7.0.1 and 7.2, and later ones. That
// feature has no API extension of its own, so this is another one from the same releases.
const dynamicNATExtension = "oci_network_config"

const dnsPort = 53

// Backend describes an existing or planned instance that publishes ports.
type Backend struct {
	App       string
	Node      string // ignored on a standalone server; empty if it isn't chosen yet
	VM        bool
	IsService bool                         // it is a service of a stack, whose bridge has no IPv6; as in Docker, a relay serves IPv6 clients
	Devices   map[string]map[string]string // including the devices from profiles
}

// refusal is an error that says why a port can't be published as configured, as opposed to a failed request. It matches inventory.ErrRefused.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == inventory.ErrRefused }

func (r refusal) Unwrap() error { return r.error }

// ErrNoNetwork means that none of an instance's networks supports NAT from the host.
var ErrNoNetwork = errors.New("NAT needs a network")

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// server is an Incus client that caches networks and host addresses. It is not safe for concurrent use.
type server struct {
	Incus
	networks  map[string]*incus.Network
	addresses map[string][]incus.HostAddress // by node
}

func newServer(client Incus) *server {
	return &server{client, map[string]*incus.Network{}, map[string][]incus.HostAddress{}}
}

// bindings returns a copy of p for each host address on which the backend needs a device to publish p.
func (s *server) bindings(ctx context.Context, backend Backend, p app.Published) ([]app.Published, error) {
	var all []app.Published
	add := func(address netip.Addr) {
		binding := p
		binding.Address = address
		all = append(all, binding)
	}

	// First add the bindings that need a relay: a proxy device without NAT, for the addresses on which NAT doesn't work.
	hasNoAddress := !p.Address.IsValid() // p is published on all addresses, of both IP versions
	switch address, isOnLoopback := p.Loopback(); {
	case backend.IsService && p.Address.Is6(): // the bridge of a stack has no IPv6, so NAT can't work
		return []app.Published{p}, nil
	case backend.IsService && isOnLoopback && hasNoAddress && !p.Has(p.Protocol, dnsPort):
		// One relay on [::] serves the IPv6 clients and those on 127.0.0.1. That is not possible for the DNS port, on which the bridges' DNS servers listen.
		add(netip.IPv6Unspecified())
	case isOnLoopback && !backend.VM:
		add(address)
	}
	if p.Address.IsLoopback() {
		if backend.VM {
			return nil, refuse("Incus can't publish ports of a virtual machine on a loopback address. Choose another address")
		}
		return all, nil
	}

	// Then add the NAT bindings for each applicable IP version. It is enough if one version works.
	var refusals []error
	wildcards := []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()}
	wildcards = slices.DeleteFunc(wildcards, func(w netip.Addr) bool {
		isOtherIPVersion := p.Address.IsValid() && p.Address.Is4() != w.Is4()
		return isOtherIPVersion || (backend.IsService && w.Is6())
	})
	for _, wildcard := range wildcards {
		addresses, err := s.natAddresses(ctx, backend, p, wildcard)
		if errors.As(err, new(refusal)) {
			refusals = append(refusals, err)
		} else if err != nil {
			return nil, err
		}
		for _, address := range addresses {
			add(address)
		}
	}
	if len(refusals) == len(wildcards) {
		return nil, refusals[0]
	}
	return all, nil
}

// natAddresses returns the listen addresses of a port's NAT devices. wildcard is 0.0.0.0 or ::, and selects the IP version.
func (s *server) natAddresses(ctx context.Context, backend Backend, p app.Published, wildcard netip.Addr) ([]netip.Addr, error) {
	info, err := s.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkNAT(ctx, info, backend.Devices, wildcard); err != nil {
		return nil, err
	}
	if !p.IsWildcard() {
		return []netip.Addr{p.Address}, nil
	}

	// Listen on the wildcard address unless one of these makes it unsafe:
	//   - In Incus 7.0.1, 7.2 and 7.3, it also captures connections that only pass through the host.
	//   - For the DNS and DHCP ports, it would capture the requests to the DNS and DHCP servers of the managed bridges.
	hasWildcardFix := info.HasExtension(incus.RecommendedExtension)
	if hasWildcardFix && !p.Has(p.Protocol, dnsPort) && !p.HasDHCP() {
		return []netip.Addr{wildcard}, nil
	}

	// Otherwise, listen on each address of the host outside managed bridges. That requires knowing the node.
	if info.Environment.ServerClustered && backend.Node == "" {
		return nil, nil // no error: the addresses are determined once the node is chosen
	}
	addresses, err := s.addressesOf(ctx, backend.Node)
	if err != nil {
		return nil, err
	}
	var external []netip.Addr
	for _, a := range addresses {
		if !a.Managed && a.Address.Is4() == wildcard.Is4() {
			external = append(external, a.Address)
		}
	}
	if len(external) == 0 {
		return nil, refuse("it needs the addresses of the server, and Incus shows none to this client. Name the address, as in \"192.168.1.10:%s:%s/%s\"",
			p.ListenText(), p.TargetText(), p.Protocol)
	}
	return external, nil
}

// checkNAT returns a refusal unless NAT works for an instance with these devices, in the IP version of wildcard. NAT requires that the instance's
// responses pass through the host, so the host must be the gateway of the NIC that Incus chooses. Incus chooses the NIC with a static address, or
// else any NIC on a bridge.
func (s *server) checkNAT(ctx context.Context, info *incus.Server, devices map[string]map[string]string, wildcard netip.Addr) error {
	key, version := "ipv6.address", "IPv6"
	if wildcard.Is4() {
		key, version = "ipv4.address", "IPv4"
	}
	const instead = "Use a managed bridge such as incusbr0, or reach the App at its own address or through the argument endpoint"

	var usableNIC, unusableNIC string // a bridged NIC whose gateway is the host, and one whose gateway isn't
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		nic := devices[name]
		if nic["type"] != "nic" || nic[key] == "none" {
			continue
		}
		isBridged, hostIsGateway, err := s.inspectNIC(ctx, nic, key)
		switch {
		case err != nil:
			return err
		case hostIsGateway && nic[key] != "": // it has a static address
			return nil
		case hostIsGateway && isBridged:
			usableNIC = name
		case isBridged:
			unusableNIC = name
		}
	}

	switch {
	case usableNIC == "":
		return refuse("%w on which the server is the %s gateway of the instance, and the instance is on none. %s", ErrNoNetwork, version, instead)
	case unusableNIC != "":
		return refuse("Incus could choose the device %s for NAT, on whose bridge the server is not the gateway. Give the device %s a static %s",
			unusableNIC, usableNIC, key)
	case !info.HasExtension(dynamicNATExtension):
		return refuse("Incus %s does NAT only for an instance with a static address. Upgrade Incus to %s, give the device %s a static %s, "+
			"or use the argument endpoint with an address of the server.\n%s",
			info.Environment.ServerVersion, info.Recommended(), usableNIC, key, info.WhereToUpgrade())
	}
	return nil
}

// inspectNIC reports whether a NIC is on a bridge, and whether the host is its gateway. key is "ipv4.address" or "ipv6.address".
func (s *server) inspectNIC(ctx context.Context, nic map[string]string, key string) (isBridged, hostIsGateway bool, err error) {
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
	if isBridged = network.Type == "bridge" || nic["nictype"] == "bridged"; !isBridged || !network.Managed {
		return isBridged, false, nil
	}
	if len(network.Config) == 0 { // hidden from a restricted client; assume that the bridge has only IPv4
		return true, key == "ipv4.address", nil
	}
	return true, network.Config[key] != "" && network.Config[key] != "none", nil
}

// addressesOf returns the IP addresses of a node. It is no error if the client isn't allowed to read them.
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
