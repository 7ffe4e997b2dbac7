// Package links deploys and configures the links of a stack or of a homelabops_network. A link is a small helper container that runs on each node,
// attached to a bridge. It resolves the names of replicas, and tunnels packets to the instances on other nodes; see package link. Each link is deployed
// as an App of its own.
package links

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Owner is the stack or the network that a set of links belongs to.
type Owner struct {
	Tag  string // identifies the owner in the links' app.KeyLinkOf tag
	Text string // names the owner for users, such as "stack shop"
}

func (o Owner) description() string { return "link of " + o.Text }

// Of returns the link instances in a project that belong to the owner with the given Owner.Tag.
func Of(project inventory.Project, tag string) []incus.Instance {
	return project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyLinkOf] == tag })
}

// Placement describes one required link: its bridge, its node, and the instances that currently exist for it.
type Placement struct {
	Bridge    network.Addressed
	Node      fleet.Node
	Clustered bool             // the server is an Incus cluster, so the link's name includes its node
	Instances []incus.Instance // several after an interrupted update

	publicKey  string // the public key of the link's tunnel, which its peers need
	sentDigest string // digest of the configuration that this apply has sent to the link; empty if unknown
}

// PlacementsOf returns the placement of a bridge's link for each node.
func PlacementsOf(bridge network.Addressed, nodes fleet.Fleet, project inventory.Project) (all []*Placement) {
	for _, node := range nodes.Nodes {
		p := &Placement{Bridge: bridge, Node: node, Clustered: nodes.Mode == fleet.Cluster}
		p.Instances = project.OfApp(p.Name())
		if len(p.Instances) == 1 { // take the key from the tag, because a link on an offline node can't be queried
			p.publicKey = p.Instances[0].Config[app.KeyLinkKey]
		}
		all = append(all, p)
	}
	return all
}

// Name returns the name of the link's App and instance.
func (p *Placement) Name() string {
	if !p.Clustered {
		return app.LinkName(p.Bridge.Name, "")
	}
	return app.LinkName(p.Bridge.Name, p.Node.Name)
}

// Set is the set of links that an owner needs.
type Set struct {
	Engine *rollout.Engine
	Owner  Owner
	// BridgeConfig returns the addresses and names that the links of a bridge must be configured with.
	BridgeConfig func(network.Addressed) link.Config

	Online  []*Placement     // the links on online nodes
	Offline []*Placement     // the links on nodes that are offline or evacuated
	surplus []incus.Instance // existing links that are no longer needed
}

// NewSet returns the Set of the needed links. The owner's other links in the project become surplus.
func NewSet(e *rollout.Engine, owner Owner, project inventory.Project, needed []*Placement, bridgeConfig func(network.Addressed) link.Config) Set {
	l := Set{Engine: e, Owner: owner, BridgeConfig: bridgeConfig, surplus: Of(project, owner.Tag)}
	for _, p := range needed {
		l.surplus = slices.DeleteFunc(l.surplus, func(raw incus.Instance) bool { return raw.Config[app.KeyApp] == p.Name() })
		if p.Node.Online() {
			l.Online = append(l.Online, p)
		} else {
			l.Offline = append(l.Offline, p)
		}
	}
	return l
}

// IsUpToDate reports whether Provide has nothing to change: there are no surplus links, and each link on an online node runs this provider's build of the
// link program with the right configuration.
func (l *Set) IsUpToDate() bool {
	isOutdated := func(p *Placement) bool {
		// isCurrent checks the build and the instance's settings. The tag has the digest of the addresses, names and peers that were last sent to it.
		return !p.isCurrent() || p.Instances[0].Config[app.KeyLinkConfig] != configDigest(l.desiredConfig(p))
	}
	return len(l.surplus) == 0 && !slices.ContainsFunc(l.Online, isOutdated)
}

// HasOtherBuild reports whether Provide would replace a working link only because it runs a different build of the link program.
func (l *Set) HasOtherBuild() bool {
	return slices.ContainsFunc(l.Online, func(p *Placement) bool { return p.RunsAsWanted() && !p.isCurrent() })
}

// Provide deletes the surplus links, creates or replaces the missing and outdated ones, and configures all of them. ownerApps holds the requests of the
// owner's Apps, from which a new link takes the storage pool of its root disk.
func (l *Set) Provide(ctx context.Context, ownerApps []plan.Request) error {
	if err := Delete(ctx, l.Engine, l.surplus); err != nil {
		return err
	}
	if err := l.forEachOnline(ctx, func(ctx context.Context, p *Placement) error { return l.start(ctx, p, ownerApps) }); err != nil {
		return err
	}
	// Configure the links only after all of them have started, because each one needs the keys of its peers.
	return l.forEachOnline(ctx, l.configure)
}

// maxConcurrentLinks limits how many links are changed at once, so that a small server has capacity left for the running links.
const maxConcurrentLinks = 3

// forEachOnline calls do concurrently for the links on online nodes. It waits for all calls even if one fails, and returns the first error.
func (l *Set) forEachOnline(ctx context.Context, do func(context.Context, *Placement) error) error {
	var calls errgroup.Group
	calls.SetLimit(maxConcurrentLinks)
	for _, p := range l.Online {
		calls.Go(func() error {
			if err := do(ctx, p); err != nil {
				return fmt.Errorf("link %s: %w", p.Name(), err)
			}
			return nil
		})
	}
	return calls.Wait()
}
