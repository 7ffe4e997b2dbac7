package deploy

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Links manages the links of a stack. A link is a helper container on one bridge and node, which resolves the names of replicas and tunnels packets to
// other nodes.
type Links struct {
	Engine  *rollout.Engine
	Network network.Network

	needsAllNodes bool      // an App outside the stack is about to use it, so every node needs a link
	set           links.Set // the needed links, as determined by read

	mu               sync.Mutex
	servingAddresses map[netip.Addr]bool // the addresses that names currently resolve to
}

// The values for the last argument of Links.Provide.
const (
	includePlanned = true  // also provide links for the replicas that a rollout is about to create
	existingOnly   = false // provide links only for the instances that exist
)

// read determines which links the existing instances and the planned replicas need, and stores them in l.set. Existing links that are no longer needed
// stay in the set, unless removeUnneeded is set and their node is online.
func (l *Links) read(ctx context.Context, planned []plan.Request, removeUnneeded bool) error {
	bridges, err := l.Network.ReadAddressed(ctx, l.Engine.Incus) // only the bridges with fixed addresses have links
	if err != nil {
		return err
	}
	project, err := inventory.ReadProject(ctx, l.Engine.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	nodes, err := fleet.Read(ctx, l.Engine.Incus)
	if err != nil {
		return err
	}

	services := project.OfOwner(l.Network.Owner)
	used := usedNodes(services, planned)
	servesAllNodes := l.needsAllNodes || hasClients(project, l.Network.Owner) // clients are Apps outside the stack; Owner is the stack's name
	var needed []*links.Placement
	for _, name := range slices.Sorted(maps.Keys(bridges)) {
		var candidates []*linkCandidate // the nodes on which this bridge could have a link
		for _, placement := range links.PlacementsOf(bridges[name], nodes, project) {
			s := &linkCandidate{Placement: placement, hasReplica: slices.Contains(used, placement.Node.Name)}
			s.mustBeKept = s.exists(project) && (!removeUnneeded || !s.Node.Online())
			candidates = append(candidates, s)
		}
		for _, s := range selectNeededLinks(candidates, servesAllNodes || bridges[name].IsShared) {
			needed = append(needed, s.Placement)
		}
	}

	l.servingAddresses = servingAddresses(services)
	owner := links.Owner{Tag: l.Network.Owner, Text: "stack " + l.Network.Owner}
	l.set = links.NewSet(l.Engine, owner, project, needed, l.configFor)
	return l.dropAbandoned(ctx)
}

// dropAbandoned forgets the links on the offline nodes that the stack has abandoned, by starting elsewhere without them. Such a node may only have been
// disconnected, and its copy of the stack must not rejoin the network.
func (l *Links) dropAbandoned(ctx context.Context) error {
	if len(l.set.Offline) == 0 { // no link is on an offline or evacuated node
		return nil
	}
	abandoned, err := inventory.ReadAbandoned(ctx, l.Engine.Incus)
	if err != nil {
		return err
	}

	l.set.Offline = slices.DeleteFunc(l.set.Offline, func(s *links.Placement) bool {
		return slices.ContainsFunc(abandoned, func(a inventory.Abandoned) bool { return a.Stack == l.Network.Owner && a.Node == s.Node.Name })
	})
	return nil
}

// configFor returns the addresses and names for the links of a bridge. Each name resolves only to those of its addresses that are serving.
func (l *Links) configFor(bridge network.Addressed) link.Config {
	const allApps = ""
	c := link.Config{Addresses: bridge.AddressesOf(allApps), Names: map[string][]netip.Addr{}}
	for name, all := range bridge.LinkedNames() {
		c.Names[strings.ToLower(name)] = slices.DeleteFunc(slices.Clone(all), func(address netip.Addr) bool { return !l.servingAddresses[address] })
	}
	return c
}

// servingAddresses returns the address of the newest promoted instance of each replica.
func servingAddresses(services []incus.Instance) map[netip.Addr]bool {
	newest := map[[2]string]app.Tags{} // keyed by App and replica
	addresses := map[[2]string]netip.Addr{}
	for _, raw := range services {
		tags, _, _ := app.ParseTags(raw.Config)
		replica := [2]string{tags.App, tags.Replica}
		other, known := newest[replica]
		isNewest := !known || other.Generation < tags.Generation
		if tags.Phase == app.Active && isNewest {
			newest[replica], addresses[replica] = tags, inventory.FixedAddress(raw.Devices)
		}
	}

	serving := map[netip.Addr]bool{}
	for _, address := range addresses {
		serving[address] = true
	}
	return serving
}

// Load reads the current state without changing any link. It prepares l for Switch.
func (l *Links) Load(ctx context.Context) error {
	const removeUnneeded = false
	return l.read(ctx, nil, removeUnneeded)
}

// Match reports whether all links are running this provider's version, with a configuration that matches the existing instances. It changes nothing.
func (l *Links) Match(ctx context.Context) (bool, error) {
	if err := l.Load(ctx); err != nil {
		return false, err
	}
	return l.set.IsUpToDate(), nil
}

// Provide creates and configures the links that the stack's instances need. If isBeforeRollout is set, it also covers the planned replicas of
// services. Otherwise it deletes the links that are no longer needed, unless an outside App is about to use the stack.
func (l *Links) Provide(ctx context.Context, services []plan.Request, isBeforeRollout bool) error {
	var plannedServices []plan.Request
	if isBeforeRollout {
		plannedServices = services
	}
	removeUnneeded := !isBeforeRollout && !l.needsAllNodes
	if err := l.read(ctx, plannedServices, removeUnneeded); err != nil {
		return err
	}

	// Count the address of a planned replica as serving right away, which is safe because a link omits addresses that no instance has. In a rolling update
	// (StartsFirst), the old instance still serves, so the new address has to wait for Switch. Spots holds the node and the address of each replica.
	for _, want := range plannedServices {
		for _, spot := range want.Spots {
			l.servingAddresses[spot.Address] = l.servingAddresses[spot.Address] || !want.StartsFirst()
		}
	}
	return l.set.Provide(ctx, services)
}

// Await waits until every link receives packets from all its peers, and returns an error if that doesn't happen.
func (l *Links) Await(ctx context.Context) error { return l.set.Await(ctx) }

// Switch implements traffic.Names. It makes a replica's names resolve to the instance to instead of from. Either instance may be nil.
func (l *Links) Switch(ctx context.Context, from, to *inventory.Instance) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from != nil {
		delete(l.servingAddresses, inventory.FixedAddress(from.Devices))
	}
	if to != nil {
		l.servingAddresses[inventory.FixedAddress(to.Devices)] = true
	}
	return l.set.Update(ctx)
}
