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

// allocator gives out the fixed addresses of one bridge. What has an address keeps it.
type allocator struct {
	bridge incus.Network
	before Addressing
	nodes  fleet.Fleet
	ports  []uint16     // of other bridges
	used   []netip.Addr // by any instance
	start  netip.Addr   // free prefers the addresses after it; zero for none
	err    error
}

// allocate returns the Addressing for the members of a bridge.
func (v view) allocate(ctx context.Context, have segment, on Layout) (Addressing, error) {
	if !slices.ContainsFunc(on, func(m Member) bool { return m.Addressed }) {
		return Addressing{}, nil
	}
	a := &allocator{bridge: have.Network, before: have.Addressing, nodes: v.nodes, used: have.taken()}
	for _, raw := range v.list.Where(have.attached) {
		a.used = append(a.used, inventory.FixedAddress(raw.ExpandedDevices))
		a.used = append(a.used, runningAddresses(raw)...)
	}
	for _, m := range on {
		a.used = append(a.used, m.Address)
	}

	hasOwnSubnet := on[0].Bridge.Gateway.IsValid() && !slices.ContainsFunc(on, func(m Member) bool { return len(m.Reserved) > 0 })
	if hasOwnSubnet { // users choose low numbers for a later ipv4_address
		a.start = middleOf(gatewayOf(have.Network))
	}

	hasPort := have.Link != nil && have.Link.Port != 0
	if !hasPort && slices.ContainsFunc(on, func(m Member) bool { return m.Spans }) {
		a.ports, a.err = readPorts(ctx, v.server, v.own)
	}
	next := Addressing{Slots: a.slots(on), Pools: poolsOf(on), Link: a.link(on)}
	for _, m := range on {
		next.Reserved = set(next.Reserved, m.Reserved)
	}
	return next, a.err
}

// readPorts returns the ports of the links of all projects, and those that some bridges may just have got.
func readPorts(ctx context.Context, server Incus, own []segment) (ports []uint16, err error) {
	networks, err := server.GetNetworks(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the networks: %w", err)
	}

	others := slices.Clone(own)
	for _, other := range networks {
		others = append(others, segmentOf(other))
	}
	for _, other := range others {
		if other.Link != nil {
			ports = append(ports, other.Link.Port)
		}
	}
	return ports, nil
}

// poolsOf lets the new member of an update win over the former one.
func poolsOf(on Layout) map[string]string {
	pools := map[string]string{}
	for _, m := range slices.Backward(on) {
		for name := range m.Names {
			delete(pools, name)
			if _, isReplica := m.Replicas[name]; m.Pooled && !isReplica {
				pools[name] = m.App
			}
		}
	}
	return pools
}

func (a *allocator) slots(on Layout) map[string]Slot {
	a.before.Slots = maps.Clone(a.before.Slots)
	maps.DeleteFunc(a.before.Slots, func(_ string, had Slot) bool { return on.claims(had) })

	all := map[string]Slot{}
	if len(a.nodes.Offline()) > 0 { // the bridge can't change, and a slot too many does no harm
		maps.Copy(all, a.before.Slots)
	}
	for _, m := range on {
		for _, name := range slices.Sorted(maps.Keys(m.Replicas)) {
			addresses := slices.Clone(all[name].Addresses)
			if len(addresses) == 0 {
				addresses = a.first(m, name)
			}
			if m.Spare && len(addresses) == 1 {
				addresses = append(addresses, a.spare(name, addresses[0]))
			}
			all[name] = Slot{m.App, addresses}
		}
	}

	for name, had := range a.before.Slots {
		if _, isUsed := all[name]; !isUsed && a.keepsVacant(on, name, had) {
			all[name] = had
		}
	}
	return all
}

// keepsVacant reports whether a slot stays without its replica. Those of a global service do, or a drain would restart dnsmasq on each node.
func (a *allocator) keepsVacant(on Layout, name string, had Slot) bool {
	isGlobal := slices.ContainsFunc(on, func(m Member) bool { return m.App == had.App && m.PerNode })
	hasNode := slices.ContainsFunc(a.nodes.Nodes, func(n fleet.Node) bool { return name == app.StableName(had.App, false, n.Name) })
	return isGlobal && hasNode
}

// claims reports whether the ipv4_address of another service is in a slot.
func (l Layout) claims(had Slot) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return m.App != had.App && slices.Contains(had.Addresses, m.Address) })
}

// first returns the addresses that a replica has already, or else a new one.
func (a *allocator) first(m Member, name string) []netip.Addr {
	had, present := a.before.Slots[name].Addresses, m.Replicas[name]
	switch {
	case m.Address.IsValid():
		return []netip.Addr{m.Address}
	case m.Spare && len(had) > 0:
		return slices.Clone(had)
	case len(had) > 0 && !slices.Contains(had, present):
		return []netip.Addr{had[0]}
	case gatewayOf(a.bridge).Contains(present):
		return []netip.Addr{present}
	}
	return []netip.Addr{a.free()}
}

func (a *allocator) spare(name string, beside netip.Addr) netip.Addr {
	for _, had := range a.before.Slots[name].Addresses {
		if had != beside {
			return had
		}
	}
	return a.free()
}

func (a *allocator) free() netip.Addr {
	subnet := gatewayOf(a.bridge)
	for _, start := range []netip.Addr{a.start, subnet.Masked().Addr()} {
		for address := start.Next(); subnet.Contains(address.Next()); address = address.Next() {
			if address != subnet.Addr() && !slices.Contains(a.used, address) {
				a.used = append(a.used, address)
				return address
			}
		}
	}
	a.err = fmt.Errorf("%w: the subnet %s of bridge %s has too few addresses for the replicas and their links. Choose a larger one",
		inventory.ErrRefused, subnet.Masked(), a.bridge.Name)
	return netip.Addr{}
}

func middleOf(subnet netip.Prefix) netip.Addr {
	if !subnet.Addr().Is4() || subnet.Bits() > 30 {
		return netip.Addr{}
	}

	bytes := subnet.Masked().Addr().As4()
	bytes[subnet.Bits()/8] |= 0x80 >> (subnet.Bits() % 8)
	return netip.AddrFrom4(bytes)
}

// orFree returns an address that was given out before, or else a new one.
func (a *allocator) orFree(had netip.Addr) netip.Addr {
	if had.IsValid() {
		return had
	}
	return a.free()
}

func (a *allocator) link(on Layout) *Link {
	spanning := slices.IndexFunc(on, func(m Member) bool { return m.Spans })
	if spanning < 0 && !slices.ContainsFunc(on, func(m Member) bool { return m.Pooled }) {
		return nil
	}
	had := cmp.Or(a.before.Link, &Link{})
	link := &Link{Address: a.orFree(had.Address)}
	if spanning >= 0 {
		link.Plain = on[spanning].Plain
		a.addTunnel(link, had)
	}
	return link
}

// addTunnel gives a link its port, and an end on each node. It keeps those that it had.
func (a *allocator) addTunnel(link, had *Link) {
	link.Port = had.Port
	if link.Port == 0 {
		link.Port = a.freePort()
	}
	link.Nodes = map[string]LinkNode{}
	for _, node := range a.nodes.Nodes {
		endpoint, err := node.Endpoint()
		if err != nil {
			a.err = fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
		link.Nodes[node.Name] = LinkNode{Own: a.orFree(had.Nodes[node.Name].Own), Endpoint: endpoint}
	}
}

// freePort begins at a port of the bridge's own, because the applies of two projects don't wait for each other.
func (a *allocator) freePort() uint16 {
	const count = LastPort - FirstPort + 1
	start := int(sha256.Sum256([]byte(a.bridge.Name))[0])
	for try := range count {
		if port := uint16(FirstPort + (start+try)%count); !slices.Contains(a.ports, port) {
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
