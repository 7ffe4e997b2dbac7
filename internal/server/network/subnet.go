package network

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file chooses the subnets of new networks, so that they overlap neither another Incus network nor an address of the server. As in Incus, a subnet
// is written as its gateway's address with a prefix length, such as 10.0.5.1/24. A Network with an Uplink is an OVN overlay instead of a bridge.

// usedSubnet is a subnet or a single address that is in use on the server.
type usedSubnet struct {
	netip.Prefix
	usedBy string // describes the user of the subnet, for error messages
}

type usedSubnets []usedSubnet

// readUsedSubnets returns the subnets that a new network must avoid. Incus needs seconds to list many networks in full, so it takes the subnets from
// the roster and from the server's interfaces where it can, and reads only the remaining networks.
func (n Network) readUsedSubnets(ctx context.Context, server Incus, knownBridges roster) (all usedSubnets, err error) {
	names, err := server.GetNetworkNames(ctx)
	if err != nil {
		return nil, err
	}
	knownBridges = knownBridges.where(func(e rosterEntry) bool { return e.Gateway.IsValid() && e.Stack != n.Owner })

	isKnown := map[string]bool{}
	for _, name := range names {
		if e, found := knownBridges[name]; found {
			isKnown[name] = true
			all = append(all, usedSubnet{e.Gateway, "network " + name})
		}
	}

	except := slices.Collect(maps.Keys(isKnown))
	addresses, err := server.GetHostAddresses(ctx, Prefix, except...)
	if err != nil { // an interface may just have been removed, so retry once; then go on without them, as the client may lack permission
		addresses, _ = server.GetHostAddresses(ctx, Prefix, except...)
	}
	isOverlay := n.Uplink != "" // an OVN overlay is behind its own router, so it may overlap the server's addresses and other overlays
	for _, a := range addresses {
		if !a.Managed && !isOverlay { // a.Managed means that the interface belongs to an Incus network
			all = append(all, usedSubnet{a.Subnet, "the server's address " + a.Subnet.String()})
		}
		if a.Managed && !n.hasOwnNamePattern(a.Interface) { // the stack's own bridges are read below, because they get another usedBy text
			isKnown[a.Interface] = true
			all = append(all, usedSubnet{a.Subnet, "network " + a.Interface})
		}
	}

	others, err := stackBridges{server: server, networkNames: names}.readWhere(ctx, func(name string) bool { return !isKnown[name] })
	for _, other := range others {
		by := "network " + other.Name
		if n.owns(other.Config) {
			by = "the stack's present bridge " + other.Name + ", which a rollback needs. Destroy the stack first, which keeps its volumes"
		}
		if !isOverlay || other.Type != "ovn" {
			all = append(all, usedSubnet{gatewayOf(other.Network), by})
		}
	}
	if err != nil || isOverlay {
		return all, err
	}

	info, err := server.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	return all.withAPIAddresses(info.Environment.Addresses), nil
}

// withAPIAddresses adds the addresses on which the Incus API listens, unless they are already covered. They reveal interfaces that Incus doesn't
// list, as on IncusOS. The size of their subnets is unknown, so they are added as single addresses.
func (all usedSubnets) withAPIAddresses(listening []string) usedSubnets {
	for _, text := range listening {
		at, _ := netip.ParseAddrPort(text)
		address := at.Addr()
		if !address.Is4() || !address.IsGlobalUnicast() {
			continue
		}

		// Skip an address that looks like the gateway of a bridge, which another apply may just have created or deleted.
		bytes := address.As4()
		mayBeGateway := bytes[2] != 0 && bytes[3] == 1 // x.y.z.1, but not x.y.0.1
		if single := netip.PrefixFrom(address, address.BitLen()); !mayBeGateway && all.conflict(single) == nil {
			all = append(all, usedSubnet{single, "the server's address " + address.String()})
		}
	}
	return all
}

// conflict returns an error if subnet overlaps a subnet that is in use.
func (all usedSubnets) conflict(subnet netip.Prefix) error {
	if at := slices.IndexFunc(all, func(u usedSubnet) bool { return u.Overlaps(subnet) }); at >= 0 {
		return fmt.Errorf("the subnet %s overlaps %s", subnet.Masked(), all[at].usedBy)
	}
	return nil
}

// freeSubnet returns the gateway of an unused /24 in app.BridgeRange, or else in another private range that is usually free.
func (n Network) freeSubnet(used usedSubnets) (netip.Prefix, error) {
	for _, block := range []string{app.BridgeRange.String(), "172.31.0.0/16", "192.168.0.0/16"} {
		within := netip.MustParsePrefix(block)
		// A single address belongs to a network of unknown size, so avoid the whole range that contains it.
		if slices.ContainsFunc(used, func(u usedSubnet) bool { return u.IsSingleIP() && u.Overlaps(within) }) {
			continue
		}
		for try := range 256 {
			address := within.Addr().As4()
			address[2], address[3] = n.hash()[4]+byte(try), 1 // each network starts its search at a different /24
			if subnet := netip.PrefixFrom(netip.AddrFrom4(address), 24); used.conflict(subnet) == nil {
				return subnet, nil
			}
		}
	}
	return netip.Prefix{}, errors.New("found no free subnet. Set the argument subnet")
}

// needsExactSubnet reports whether a service on bridge b needs the subnet that the user chose, so that no other subnet can replace it.
func (l Layout) needsExactSubnet(b Bridge) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return m.Bridge == b && m.NeedsItsSubnet })
}

// allowsOnlyOVN reports whether a project has its own networks. Incus allows no bridges in such a project.
func allowsOnlyOVN(project incus.Project) bool {
	return project.Name != "default" && app.IsTrue(project.Config["features.networks"])
}

const subnetAdvice = "The argument subnet chooses another one"

// Check validates a layout during planning. It returns inventory.ErrRefused if the project allows no new bridge, or if an existing bridge lacks a
// subnet that a service needs. A requested subnet that is in use only yields a message in conflicts, because the same apply may free it first.
func (n Network) Check(ctx context.Context, server Incus, l Layout) (conflicts []string, err error) {
	for _, b := range l.Bridges() {
		switch current, err := server.GetNetwork(ctx, n.ForBridge(b).Name()); {
		case err == nil && l.needsExactSubnet(b) && gatewayOf(*current).IsValid() && gatewayOf(*current) != b.Gateway:
			// The requested subnet was in use when the bridge was created, so the bridge got another one.
			return nil, fmt.Errorf("%w: bridge %s has got %s, because %s was in use. To get that subnet, destroy the stack, which keeps its volumes, "+
				"and apply again. %s", inventory.ErrRefused, current.Name, gatewayOf(*current).Masked(), b.Gateway.Masked(), subnetAdvice)
		case n.Uplink != "" || !errors.Is(err, incus.ErrNotFound): // an OVN overlay, or a bridge that exists or can't be read
			continue
		}

		// The bridge has to be created.
		project, err := server.GetProject(ctx, n.Project)
		if err != nil {
			return nil, err
		}
		if allowsOnlyOVN(*project) {
			return nil, fmt.Errorf("%w: project %s has features.networks, so Incus allows no bridge in it. Use a project without that feature, "+
				"or set uplink for an OVN overlay", inventory.ErrRefused, n.Project)
		}

		if !b.Gateway.IsValid() {
			continue
		}
		known, _ := readRoster(ctx, server, n.Project) // the roster only saves requests, so an error doesn't matter
		used, err := n.readUsedSubnets(ctx, server, known)
		if err != nil {
			return nil, err
		}
		if err := used.conflict(b.Gateway); err != nil && l.needsExactSubnet(b) {
			conflicts = append(conflicts, fmt.Sprintf("%s. Unless it is free by then, the apply fails. %s.", err, subnetAdvice))
		} else if err != nil {
			conflicts = append(conflicts, fmt.Sprintf("%s. No service has a fixed address in it, so this apply takes a free subnet.", err))
		}
	}
	return conflicts, nil
}

// chooseSubnet returns the subnet of a new network, in the form of its gateway address. It uses the requested subnet if that is available, and
// otherwise falls back to a free subnet where that is allowed.
func (n Network) chooseSubnet(used usedSubnets, l Layout) (netip.Prefix, error) {
	subnet := n.Gateway
	if n.Uplink != "" {
		subnet = n.Subnet()
	}
	switch err := used.conflict(subnet); {
	case !subnet.IsValid(): // no subnet was requested
	case err == nil:
		return subnet, nil
	case n.Uplink != "": // the subnet of an OVN overlay is derived from the stack's name
		return subnet, fmt.Errorf("%w. Choose another name for the stack", err)
	case l.needsExactSubnet(n.Bridge):
		return subnet, fmt.Errorf("%w: %w. %s", inventory.ErrRefused, err, subnetAdvice)
	}

	// Also avoid the subnets that the stack's other bridges ask for.
	used = slices.Clone(used)
	for _, b := range l.Bridges() {
		used = append(used, usedSubnet{Prefix: b.Gateway})
	}
	return n.freeSubnet(used)
}

// createWithRetry calls create with the subnets that are in use. On failure, create returns the network that it could not create.
//
// Another apply can take the same subnet at the same moment, and the name server of the second bridge then fails to start. In that case,
// createWithRetry reads the subnets again and repeats the call.
func (s stackBridges) createWithRetry(ctx context.Context, create func(used usedSubnets) (failed incus.Network, err error)) error {
	used, err := s.readUsedSubnets(ctx, s.server, s.storedRoster)
	if err != nil {
		return fmt.Errorf("could not find a subnet: %w", err)
	}

	for {
		failed, failure := create(used)
		if failure == nil || failed.Name == "" || s.deleteIncomplete(ctx, s.server, failed.Name) != nil {
			return failure
		}
		// The network may exist after all, if only the response was lost.
		if _, err := s.server.GetNetwork(ctx, failed.Name); !errors.Is(err, incus.ErrNotFound) {
			return failure
		}

		incus.Forget(ctx)                                          // drop the cached responses, to see the other apply's network
		used, err = s.readUsedSubnets(ctx, s.server, nil)          // without the roster that was read earlier
		if err != nil || used.conflict(gatewayOf(failed)) == nil { // the subnet is free, so the failure has another cause
			return failure
		}
	}
}

// instanceRanges returns the host addresses of a subnet except the gateway, as comma-separated ranges.
func instanceRanges(gateway netip.Prefix) string {
	if !gateway.Addr().Is4() {
		return ""
	}
	return rangesIn(gateway, gateway.Addr())
}

// rangesIn returns the addresses of an IPv4 block, except its first, its last and those in taken, as comma-separated ranges.
func rangesIn(block netip.Prefix, taken ...netip.Addr) string {
	var ranges []string
	first := block.Masked().Addr().Next()
	for _, end := range slices.SortedFunc(slices.Values(append(taken, broadcastOf(block))), netip.Addr.Compare) {
		if !block.Contains(end) {
			continue
		}
		if first.Less(end) {
			ranges = append(ranges, first.String()+"-"+end.Prev().String())
		}
		first = end.Next()
	}
	return strings.Join(ranges, ",")
}

// broadcastOf returns the last address of an IPv4 subnet.
func broadcastOf(subnet netip.Prefix) netip.Addr {
	last := subnet.Addr().As4()
	binary.BigEndian.PutUint32(last[:], binary.BigEndian.Uint32(last[:])|^uint32(0)>>subnet.Bits())
	return netip.AddrFrom4(last)
}
