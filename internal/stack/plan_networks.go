package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file assigns the services to network bridges, and describes each service to package network: the names that resolve to it, its addresses, and
// the networks that it may use. A segment is a group of services that share a bridge. A stack with the argument uplink uses an overlay (an OVN network)
// instead of bridges. A record is the description of a service that the provider stores on its instances.
//
// With "fixed addresses", each replica keeps its IP address when its instance is replaced. A stable name is the name of a replica, which likewise outlives
// its instances. "Pooled" names resolve to all replicas of a service.

// bridges maps the App name of each service to its bridge.
type bridges map[string]network.Bridge

// main returns the name of the stack's main network, which is the first of its bridges or, without bridges, n itself. It is the value of the attribute
// `network`.
func (all bridges) main(n network.Network) string {
	if len(all) > 0 {
		n = n.ForBridge(slices.MinFunc(slices.Collect(maps.Values(all)), network.Bridge.Compare))
	}
	return n.Name()
}

// MainNetwork returns the name of the stack's current main bridge, or of its overlay network.
func (all Services) MainNetwork(n network.Network) string { return all.bridges().main(n) }

// MainNetwork returns the name of the main bridge after the change, or of the overlay.
func (c Change) MainNetwork() string { return c.bridges.main(c.Network) }

func (all Services) bridges() bridges {
	found := bridges{}
	for name, s := range all {
		if hasRecord := s.Image != ""; hasRecord { // an interrupted creation leaves instances without a record
			found[name] = s.Bridge
		}
	}
	return found
}

// assignBridges sets p.bridges, with one bridge for each network segment of the Compose project. It warns if an existing service changes its bridge.
func (p *planner) assignBridges() {
	if p.Input.UsesOverlay {
		return
	}
	var groups []network.Group
	for _, s := range p.Project.Services {
		for len(groups) <= s.Segment.Index {
			groups = append(groups, network.Group{})
		}
		g := &groups[s.Segment.Index]
		g.Apps = append(g.Apps, s.App.Name)
		g.Gateway = s.Segment.Gateway
	}

	former := p.privateState.Services.bridges()
	p.bridges = network.Assign(groups, former)

	for name, b := range p.bridges {
		if old, exists := former[name]; exists && old != b {
			p.Warnings.Addf("Services move to new bridges", "all services get new instances and addresses, because the networks or subnets of some change. "+
				"Services that share no network don't reach each other. A firewall on the server must allow the bridges %s*.", network.Prefix)
		}
	}
}

// attachToBridge connects the App of a service to its bridge. It adds an explicit eth0 device only if the service has settings for that device.
func (b appBuilder) attachToBridge(s compose.Service, a *renderer.App) {
	a.Network = b.Network.ForBridge(b.bridges[a.Name]).Name()
	a.Container.Options.HasStaticAddress = b.hasStaticAddresses()
	own := maps.Clone(s.NIC)
	if s.Segment.Address.IsValid() {
		own["ipv4.address"] = s.Segment.Address.String()
	}
	if len(own) > 0 {
		maps.Copy(own, map[string]string{"type": "nic", "name": "eth0", "network": a.Network})
		a.Devices["eth0"] = own
	}
}

// networkAccess returns the networks and the addressing mode of a service, for package network.
func (b appBuilder) networkAccess(s compose.Service) network.Access {
	segment := s.Segment
	// If the user has chosen the address, or the subnet of the main bridge (index 0), no other subnet will do.
	needsExactSubnet := segment.Address.IsValid() || (segment.Index == 0 && b.Input.Subnet.IsValid())
	return network.Access{
		Networks: segment.Networks, Internal: segment.Internal, Address: segment.Address, NeedsItsSubnet: needsExactSubnet,
		HasFixedAddress: b.hasFixedAddresses, HasPooledNames: s.Deploy.Pooled, HasSpareAddress: b.hasSpareAddresses(s), SpansNodes: b.spansCluster,
		IsUnencrypted: b.spansCluster && segment.Plain, HasStaticAddress: b.hasStaticAddresses(),
	}
}

// hasSpareAddresses reports whether each replica gets a second address, so that a new instance can start while the old one still runs. Rolling
// updates need that, and so do replicas that move between cluster nodes.
func (b appBuilder) hasSpareAddresses(s compose.Service) bool {
	if s.Deploy.StartsFirst {
		return true
	}
	hasUserSubnet := s.Segment.Gateway.IsValid() // such a subnet may be too small for second addresses
	if !b.spansCluster || !s.Deploy.Pooled || s.Deploy.Global || hasUserSubnet {
		return false
	}
	// Incus changes no network while a node is offline, so a service then only keeps the spare addresses that it already has.
	return !b.hasOfflineNode() || cmp.Or(b.existingServices[s.App.Name], &Service{}).HasSpareIPs
}

// networkMember describes the recorded service as a member of its bridge, including its DNS names. first is the name of the service's first instance.
//
// The service's aliases normally resolve to that instance. If the service joins the network namespace of another instance, they resolve to that one, and
// pooled names resolve to all replicas. With fixed addresses, a stable name is used instead of first, so that no name depends on a particular instance.
func (r *record) networkMember(first string, seen inventory.App) network.Member {
	m := network.Member{App: r.Config.App.Name, Bridge: r.Summary.Bridge, Access: r.Access, Names: map[string]string{}}
	namespaceOwner := r.Config.App.Container.Options.Network.JoinedInstance
	if want := r.Config.load(); m.HasFixedAddress && want.Replicas.PerNode {
		first = m.App
	} else if m.HasFixedAddress {
		first = app.StableName(m.App, want.Replicas.Single(), "0")
	}
	if namespaceOwner == "" {
		m.Replicas = r.addresses(seen)
		m.PerNode = r.Config.Replicas.PerNode
	}

	if m.HasSpareAddress && !r.Config.Replicas.PerNode {
		m.ReservedNames = r.possibleNames()
	}
	for n := 1; n < r.Config.Replicas.Count; n++ { // each replica after the first resolves under its own name
		name := fmt.Sprint(m.App, "-", n)
		m.Names[name] = name
	}
	for _, alias := range append([]string{first, cmp.Or(r.host(), first)}, r.Aliases...) {
		m.Names[alias] = cmp.Or(namespaceOwner, first)
		if m.HasPooledNames { // a name that maps to itself resolves to all replicas
			m.Names[alias] = alias
		}
	}
	// With a joined namespace, first is only an alias of the other instance. Other bridges don't discover aliases, so list it for each of its networks.
	if namespaceOwner != "" {
		m.Networks = maps.Clone(m.Networks)
		for name, names := range m.Networks {
			m.Networks[name] = append(slices.Clone(names), first)
		}
	}
	return m
}

// possibleNames returns the names that the service's replicas could have with any replica count, except for names that belong to another service.
func (r *record) possibleNames() []string {
	a := r.Config.App
	names := []string{a.Name}
	for n := range compose.MaxReplicas {
		names = append(names, app.StableName(a.Name, false /* single replica */, strconv.Itoa(n)))
	}

	return slices.DeleteFunc(names, func(name string) bool {
		return name != a.Name && slices.ContainsFunc(r.Services, func(other string) bool { return compose.AppName(a.Stack, other) == name })
	})
}

// host returns the DNS name of the whole service, which only exists with fixed addresses. r may be nil.
func (r *record) host() string {
	if r == nil || !r.Access.HasFixedAddress {
		return ""
	}
	return r.Config.App.Name
}

// Host returns the DNS name that resolves to all replicas from any node. It returns "" if the service is only reachable by the name of its instance.
func (s *Service) Host() string { return s.record.host() }

// HostOf returns the value that Service.Host will have after the change is applied.
func (c Change) HostOf(s ServiceChange) string {
	if !c.hasFixedAddresses {
		return ""
	}
	return s.Want.App.Name
}

// addresses returns the current address of each replica, keyed by its stable name, for network.Member.Replicas. A replica without an instance gets
// the zero address.
func (r *record) addresses(seen inventory.App) map[string]netip.Addr {
	want, all := r.Config.load(), map[string]netip.Addr{}
	for _, replica := range want.ReplicaList() {
		var address netip.Addr
		if now := seen.Replicas[replica.Key]; now != nil && now.Active != nil {
			leased, _ := netip.ParseAddr(now.Active.IPv4)
			address = cmp.Or(inventory.FixedAddress(now.Active.Devices), leased)
		}
		all[app.StableName(want.App.Name, want.Replicas.Single(), replica.Key)] = address
	}
	return all
}

// Layout returns the network layout that the existing instances need.
func (all Services) Layout() (l network.Layout) {
	for _, s := range all.Sorted() {
		if i := s.Observed.First(); i != nil && s.record != nil {
			l = append(l, s.record.networkMember(i.Name, s.Observed))
		}
	}
	return l
}

// NetworkMatches reports whether the stack's bridges and the links between them match what the existing instances need. It returns true while a node
// is offline, because no apply could repair the network then.
func (all Services) NetworkMatches(ctx context.Context, e *rollout.Engine, n network.Network, on *Cluster) (bool, error) {
	if len(on.Offline()) > 0 {
		return true, nil
	}

	layout := all.Layout()
	matches, err := n.Matches(ctx, e.Incus, layout)
	if !matches || !slices.ContainsFunc(layout, func(m network.Member) bool { return m.HasFixedAddress }) {
		return matches, err
	}
	return (&deploy.Links{Engine: e, Network: n}).Match(ctx)
}
