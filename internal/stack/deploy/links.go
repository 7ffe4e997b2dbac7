package deploy

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// Links are the links of a stack; see package link. Each is an App of its own.
type Links struct {
	Engine  *rollout.Engine
	Network network.Network

	everywhere bool // an App is about to use the stack

	sites   []*linkSite
	away    []*linkSite      // on the nodes that are offline or evacuated, and that the stack has not given up
	surplus []incus.Instance // on no bridge or node that needs one

	mu      sync.Mutex
	serving map[netip.Addr]bool // the addresses that are in the names
}

// linkSite is the place of one link.
type linkSite struct {
	bridge    network.Addressed
	node      fleet.Node
	clustered bool
	instances []incus.Instance // several after an interrupted update
	isUsed    bool             // the stack has a replica on the node
	isKept    bool             // the link exists, and stays whether it is needed or not
	key       string
	told      string // the digest of the configuration that it has
}

func (s *linkSite) name() string {
	return app.StableName(s.bridge.Name+"-link", !s.clustered, s.node.Name)
}

// read finds the links that the stack needs, also for the replicas in planned. Unless it tidies, a link that exists stays.
func (l *Links) read(ctx context.Context, planned []plan.Request, tidies bool) error {
	l.sites, l.surplus = nil, nil
	l.away = nil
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
	l.serving = servingAddresses(services)
	l.surplus = linksOf(project, l.Network.Owner)
	used := usedNodes(services, planned)
	isOpen := l.everywhere || hasClients(project, l.Network.Owner)
	for _, name := range slices.Sorted(maps.Keys(bridges)) {
		var sites []*linkSite
		for _, node := range nodes.Nodes {
			s := &linkSite{bridge: bridges[name], node: node, clustered: nodes.Mode == fleet.Cluster}
			s.instances = project.OfApp(s.name())
			s.isUsed = slices.Contains(used, node.Name)
			s.isKept = s.exists(project) && (!tidies || !node.Online())
			sites = append(sites, s)
		}

		for _, s := range neededAmong(sites, isOpen || bridges[name].IsShared) {
			node := s.node
			l.surplus = slices.DeleteFunc(l.surplus, func(raw incus.Instance) bool { return raw.Config[app.KeyApp] == s.name() })
			if node.Online() {
				l.sites = append(l.sites, s)
			} else {
				l.away = append(l.away, s)
			}
		}
	}
	return l.readAway(ctx)
}

// readAway leaves out the nodes that the stack has given up. So an abandoned copy that was only cut off doesn't join again.
func (l *Links) readAway(ctx context.Context) error {
	if len(l.away) == 0 {
		return nil
	}
	abandoned, err := inventory.ReadAbandoned(ctx, l.Engine.Incus)
	if err != nil {
		return err
	}

	l.away = slices.DeleteFunc(l.away, func(s *linkSite) bool {
		return slices.ContainsFunc(abandoned, func(a inventory.Abandoned) bool { return a.Stack == l.Network.Owner && a.Node == s.node.Name })
	})
	for _, s := range l.away {
		if len(s.instances) == 1 { // an offline node doesn't tell
			s.key = s.instances[0].Config[app.KeyLinkKey]
		}
	}
	return nil
}

func linksOf(project inventory.Project, stack string) []incus.Instance {
	return project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyLinkOf] == stack })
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

// Match reports whether all links run, are of this provider, and know the present instances. It only reads.
func (l *Links) Match(ctx context.Context) (bool, error) {
	if err := l.read(ctx, nil, false); err != nil {
		return false, err
	}
	for _, s := range l.sites {
		if !s.isCurrent() {
			return false, nil
		}
		s.key = s.instances[0].Config[app.KeyLinkKey]
	}
	outdated := func(s *linkSite) bool { return s.instances[0].Config[app.KeyLinkConfig] != digestOf(l.configOf(s)) }
	return len(l.surplus) == 0 && !slices.ContainsFunc(l.sites, outdated), nil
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
	if err := deleteLinks(ctx, l.Engine, l.surplus); err != nil {
		return err
	}
	if err := l.each(ctx, func(ctx context.Context, s *linkSite) error { return l.start(ctx, s, services) }); err != nil {
		return err
	}
	return l.each(ctx, l.configure)
}

// linksAtOnce leaves a small server the time for the links that run.
const linksAtOnce = 3

// each waits for all calls, also after an error.
func (l *Links) each(ctx context.Context, do func(context.Context, *linkSite) error) error {
	var calls errgroup.Group
	calls.SetLimit(linksAtOnce)
	for _, s := range l.sites {
		calls.Go(func() error {
			if err := do(ctx, s); err != nil {
				return fmt.Errorf("link %s: %w", s.name(), err)
			}
			return nil
		})
	}
	return calls.Wait()
}
