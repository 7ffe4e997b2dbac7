package network

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file assigns the fixed addresses of a bridge: a slot of one or two addresses for each replica, and the addresses and tunnel port of the links.
// Existing assignments are kept wherever possible.

// allocator assigns the fixed addresses of one bridge. Its methods don't return errors, but record them in err.
type allocator struct {
	bridge        incus.Network
	previous      Addressing // the assignments that the bridge has now
	nodes         fleet.Fleet
	usedPorts     []uint16     // tunnel ports that other bridges use
	usedAddresses []netip.Addr // addresses that are not available
	searchAfter   netip.Addr   // takeFreeAddress prefers addresses after this one; zero for no preference
	err           error
}

// allocate returns the fixed addresses for the members of a bridge. It returns the zero value if no member needs any.
func (v stackView) allocate(ctx context.Context, current bridgeState, members Layout) (Addressing, error) {
	if !slices.ContainsFunc(members, func(m Member) bool { return m.HasFixedAddress }) {
		return Addressing{}, nil
	}

	a := &allocator{bridge: current.Network, previous: current.Addressing, nodes: v.nodes, usedAddresses: current.assignedAddresses()}
	for _, raw := range v.instances.Where(current.isAttached) {
		a.usedAddresses = append(a.usedAddresses, inventory.FixedAddress(raw.ExpandedDevices))
		a.usedAddresses = append(a.usedAddresses, runningAddresses(raw)...)
	}
	for _, m := range members {
		a.usedAddresses = append(a.usedAddresses, m.Address)
	}

	// In a subnet that the user chose, start in the upper half, because users pick low addresses when they add an ipv4_address later.
	if isChosenByUser := members[0].Bridge.Gateway.IsValid(); isChosenByUser {
		a.searchAfter = middleOf(gatewayOf(current.Network))
	}

	hasPort := current.Link != nil && current.Link.Port != 0
	if !hasPort && slices.ContainsFunc(members, func(m Member) bool { return m.SpansNodes }) {
		a.usedPorts, a.err = readTunnelPorts(ctx, v.server, v.desiredBridges)
	}

	next := Addressing{Slots: a.assignSlots(members), PooledNames: pooledNames(members), Link: a.assignLink(members)}
	for _, m := range members {
		next.ReservedNames = sortedUnion(next.ReservedNames, m.ReservedNames)
	}
	return next, a.err
}

// readTunnelPorts returns the tunnel ports in use in all projects. It includes the ports of the bridges in planned, which may not be stored yet.
func readTunnelPorts(ctx context.Context, server Incus, planned []bridgeState) (ports []uint16, err error) {
	networks, err := server.GetNetworks(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the networks: %w", err)
	}

	others := slices.Clone(planned)
	for _, other := range networks {
		others = append(others, parseBridge(other))
	}
	for _, other := range others {
		if other.Link != nil {
			ports = append(ports, other.Link.Port)
		}
	}
	return ports, nil
}

// pooledNames maps each DNS name that resolves to all replicas of an App to that App. During an update, the layout lists the new members before the
// previous ones, so iterating backward lets the new members take precedence.
func pooledNames(members Layout) map[string]string {
	pools := map[string]string{}
	for _, m := range slices.Backward(members) {
		for name := range m.Names {
			delete(pools, name)
			if _, isReplica := m.Replicas[name]; m.HasPooledNames && !isReplica {
				pools[name] = m.App
			}
		}
	}
	return pools
}

// assignSlots returns the slot of each replica. A replica loses its previous slot if another service now asks for one of the slot's addresses.
func (a *allocator) assignSlots(members Layout) map[string]Slot {
	a.previous.Slots = maps.Clone(a.previous.Slots)
	maps.DeleteFunc(a.previous.Slots, func(_ string, previous Slot) bool { return members.claimsSlot(previous) })

	all := map[string]Slot{}
	if len(a.nodes.Offline()) > 0 { // Incus can't change the bridge while a node is offline, and a surplus slot does no harm
		maps.Copy(all, a.previous.Slots)
	}
	for _, m := range members {
		for _, name := range slices.Sorted(maps.Keys(m.Replicas)) {
			addresses := slices.Clone(all[name].Addresses)
			if len(addresses) == 0 {
				addresses = a.initialAddresses(m, name)
			}
			// A spare address lets the replica's new instance run alongside the old one.
			if m.HasSpareAddress && len(addresses) == 1 {
				addresses = append(addresses, a.spareAddress(name, addresses[0]))
			}
			all[name] = Slot{m.App, addresses}
		}
	}

	for name, previous := range a.previous.Slots {
		if _, isUsed := all[name]; !isUsed && a.keepsVacantSlot(members, name, previous) {
			all[name] = previous
		}
	}
	return all
}

// keepsVacantSlot reports whether to keep a slot whose replica is gone. A global service (one replica per node) keeps the slot of every node in the
// cluster. The slots are part of the bridge's DNS configuration, so otherwise draining a node would restart dnsmasq on all nodes.
func (a *allocator) keepsVacantSlot(members Layout, name string, previous Slot) bool {
	isGlobal := slices.ContainsFunc(members, func(m Member) bool { return m.App == previous.App && m.PerNode })
	// The replica of a global service is named APP-NODE. The argument false means that the App is not a single replica, which would be named APP.
	hasNode := slices.ContainsFunc(a.nodes.Nodes, func(n fleet.Node) bool { return name == app.StableName(previous.App, false, n.Name) })
	return isGlobal && hasNode
}

// claimsSlot reports whether a service other than the slot's owner has one of the slot's addresses as its ipv4_address.
func (l Layout) claimsSlot(previous Slot) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return m.App != previous.App && slices.Contains(previous.Addresses, m.Address) })
}

// initialAddresses returns the addresses that a replica's slot starts with. It prefers the configured ipv4_address, then the previous slot or the
// address that the instance has now, and otherwise takes a free address.
func (a *allocator) initialAddresses(m Member, name string) []netip.Addr {
	previous, instanceAddress := a.previous.Slots[name].Addresses, m.Replicas[name]
	switch {
	case m.Address.IsValid():
		return []netip.Addr{m.Address}
	case m.HasSpareAddress && len(previous) > 0: // the replica needs two addresses, so it keeps its whole slot
		return slices.Clone(previous)
	case len(previous) > 0 && !slices.Contains(previous, instanceAddress): // it needs one address, and its instance uses none from the slot
		return []netip.Addr{previous[0]}
	case gatewayOf(a.bridge).Contains(instanceAddress): // its instance has an address on this bridge
		return []netip.Addr{instanceAddress}
	}
	return []netip.Addr{a.takeFreeAddress()}
}

// spareAddress returns a replica's second address, for a new instance that runs alongside the old one. It reuses an address from the replica's
// previous slot if possible.
func (a *allocator) spareAddress(name string, firstAddress netip.Addr) netip.Addr {
	for _, previous := range a.previous.Slots[name].Addresses {
		if previous != firstAddress {
			return previous
		}
	}
	return a.takeFreeAddress()
}

// takeFreeAddress returns an unused address, other than the gateway and broadcast addresses, and marks it as used.
func (a *allocator) takeFreeAddress() netip.Addr {
	subnet := gatewayOf(a.bridge)
	for _, start := range []netip.Addr{a.searchAfter, subnet.Masked().Addr()} {
		for address := start.Next(); subnet.Contains(address.Next()); address = address.Next() {
			if address != subnet.Addr() && !slices.Contains(a.usedAddresses, address) {
				a.usedAddresses = append(a.usedAddresses, address)
				return address
			}
		}
	}
	a.err = fmt.Errorf("%w: the subnet %s of bridge %s has too few addresses for the replicas and their links. Choose a larger one",
		inventory.ErrRefused, subnet.Masked(), a.bridge.Name)
	return netip.Addr{}
}

// middleOf returns the first address of the upper half of a subnet, or the zero value if the subnet is not IPv4 or is too small.
func middleOf(subnet netip.Prefix) netip.Addr {
	if !subnet.Addr().Is4() || subnet.Bits() > 30 {
		return netip.Addr{}
	}

	bytes := subnet.Masked().Addr().As4()
	bytes[subnet.Bits()/8] |= 0x80 >> (subnet.Bits() % 8)
	return netip.AddrFrom4(bytes)
}

// keepOrTakeFree returns previous if it is valid, and otherwise takes a free address.
func (a *allocator) keepOrTakeFree(previous netip.Addr) netip.Addr {
	if previous.IsValid() {
		return previous
	}
	return a.takeFreeAddress()
}

// assignLink returns the link settings of the bridge, or nil if no member needs a link.
func (a *allocator) assignLink(members Layout) *Link {
	spanning := slices.IndexFunc(members, func(m Member) bool { return m.SpansNodes })
	if spanning < 0 && !slices.ContainsFunc(members, func(m Member) bool { return m.HasPooledNames }) {
		return nil
	}
	previous := cmp.Or(a.previous.Link, &Link{})
	link := &Link{Address: a.keepOrTakeFree(previous.Address)}
	if spanning >= 0 {
		link.IsUnencrypted = members[spanning].IsUnencrypted
		a.addTunnel(link, previous)
	}
	return link
}

// addTunnel gives link a port and a tunnel end on each node. It reuses the port and addresses in previous.
func (a *allocator) addTunnel(link, previous *Link) {
	link.Port = previous.Port
	if link.Port == 0 {
		link.Port = a.freePort()
	}
	link.Nodes = map[string]LinkNode{}
	for _, node := range a.nodes.Nodes {
		endpoint, err := node.Endpoint()
		if err != nil {
			a.err = fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
		link.Nodes[node.Name] = LinkNode{LinkAddress: a.keepOrTakeFree(previous.Nodes[node.Name].LinkAddress), Endpoint: endpoint}
	}
}

// freePort returns an unused tunnel port. Applies in different projects share no lock, so the search starts at a port derived from the bridge's name,
// which makes a collision less likely.
func (a *allocator) freePort() uint16 {
	const count = LastPort - FirstPort + 1
	start := int(sha256.Sum256([]byte(a.bridge.Name))[0])
	for try := range count {
		if port := uint16(FirstPort + (start+try)%count); !slices.Contains(a.usedPorts, port) {
			return port
		}
	}
	a.err = fmt.Errorf("%w: at most %d bridges can span the nodes. Set node on some stacks", inventory.ErrRefused, count)
	return 0
}

// runningAddresses returns the IPv4 addresses that an instance has on eth0.
func runningAddresses(raw incus.Instance) (all []netip.Addr) {
	if raw.State == nil {
		return nil
	}
	for _, a := range raw.State.Network["eth0"].Addresses {
		if address, err := netip.ParseAddr(a.Address); err == nil && a.Family == "inet" && a.Scope == "global" {
			all = append(all, address)
		}
	}
	return all
}
