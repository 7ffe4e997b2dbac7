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

// Links are the links of a stack.
type Links struct {
	Engine  *rollout.Engine
	Network network.Network

	everywhere bool // an App is about to use the stack
	set        links.Set

	mu      sync.Mutex
	serving map[netip.Addr]bool // the addresses that are in the names
}

// read finds the links that the stack needs, also for the replicas in planned. Unless it tidies, a link that exists stays.
func (l *Links) read(ctx context.Context, planned []plan.Request, tidies bool) error {
	bridges, err := l.Network.ReadAddressed(ctx, l.Engine.Incus)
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
	isOpen := l.everywhere || hasClients(project, l.Network.Owner)
	var needed []*links.Placement
	for _, name := range slices.Sorted(maps.Keys(bridges)) {
		var sites []*linkSite
		for _, site := range links.PlacementsOf(bridges[name], nodes, project) {
			s := &linkSite{Placement: site, isUsed: slices.Contains(used, site.Node.Name)}
			s.isKept = s.exists(project) && (!tidies || !s.Node.Online())
			sites = append(sites, s)
		}
		for _, s := range neededAmong(sites, isOpen || bridges[name].IsShared) {
			needed = append(needed, s.Placement)
		}
	}

	l.serving = servingAddresses(services)
	owner := links.Owner{Tag: l.Network.Owner, Text: "stack " + l.Network.Owner}
	l.set = links.NewSet(l.Engine, owner, project, needed, l.contentOf)
	return l.dropAbandoned(ctx)
}

// dropAbandoned leaves out the nodes that the stack has given up. So an abandoned copy that was only cut off doesn't join again.
func (l *Links) dropAbandoned(ctx context.Context) error {
	if len(l.set.Away) == 0 {
		return nil
	}
	abandoned, err := inventory.ReadAbandoned(ctx, l.Engine.Incus)
	if err != nil {
		return err
	}

	l.set.Away = slices.DeleteFunc(l.set.Away, func(s *links.Placement) bool {
		return slices.ContainsFunc(abandoned, func(a inventory.Abandoned) bool { return a.Stack == l.Network.Owner && a.Node == s.Node.Name })
	})
	return nil
}

func (l *Links) contentOf(bridge network.Addressed) link.Config {
	c := link.Config{Addresses: bridge.AddressesOf(""), Names: map[string][]netip.Addr{}}
	for name, all := range bridge.LinkedNames() {
		c.Names[strings.ToLower(name)] = slices.DeleteFunc(slices.Clone(all), func(address netip.Addr) bool { return !l.serving[address] })
	}
	return c
}

// servingAddresses returns the address of the newest promoted instance of each replica.
func servingAddresses(services []incus.Instance) map[netip.Addr]bool {
	newest := map[[2]string]app.Tags{}
	addresses := map[[2]string]netip.Addr{}
	for _, raw := range services {
		tags, _, _ := app.ParseTags(raw.Config)
		replica := [2]string{tags.App, tags.Replica}
		if other, known := newest[replica]; tags.Phase == app.Active && (!known || other.Generation < tags.Generation) {
			newest[replica], addresses[replica] = tags, inventory.FixedAddress(raw.Devices)
		}
	}
	serving := map[netip.Addr]bool{}
	for _, address := range addresses {
		serving[address] = true
	}
	return serving
}

// Load reads the links as they are, for a caller that only needs Switch.
func (l *Links) Load(ctx context.Context) error { return l.read(ctx, nil, false) }

// Match reports whether all links run, are of this provider, and know the present instances. It only reads.
func (l *Links) Match(ctx context.Context) (bool, error) {
	if err := l.Load(ctx); err != nil {
		return false, err
	}
	return l.set.Match(), nil
}

// Provide gives the stack the links that its instances need, and those of planned. Unless it rolls, a planned replica has its name at once: a
// link leaves out the addresses that no instance has.
func (l *Links) Provide(ctx context.Context, services []plan.Request, planned bool) error {
	var coming []plan.Request
	if planned {
		coming = services
	}
	if err := l.read(ctx, coming, !planned && !l.everywhere); err != nil {
		return err
	}
	for _, want := range coming {
		for _, spot := range want.Spots {
			l.serving[spot.Address] = l.serving[spot.Address] || !want.StartsFirst()
		}
	}
	return l.set.Provide(ctx, services)
}

// Await returns an error unless each link hears all others.
func (l *Links) Await(ctx context.Context) error { return l.set.Await(ctx) }

// Switch implements traffic.Names.
func (l *Links) Switch(ctx context.Context, from, to *inventory.Instance) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if from != nil {
		delete(l.serving, inventory.FixedAddress(from.Devices))
	}
	if to != nil {
		l.serving[inventory.FixedAddress(to.Devices)] = true
	}
	return l.set.Update(ctx)
}
