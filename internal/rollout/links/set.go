// Package links keeps the links of a stack or of a homelabops_network running; see package link. Each link is an App of its own.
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

// Owner is the stack or the network that has some links.
type Owner struct {
	Tag  string // the value of app.KeyLinkOf
	Text string // such as "stack shop"
}

func (o Owner) description() string { return "link of " + o.Text }

// Of returns the links that have a value of app.KeyLinkOf.
func Of(project inventory.Project, tag string) []incus.Instance {
	return project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyLinkOf] == tag })
}

// Placement is the place of one link.
type Placement struct {
	Bridge    network.Addressed
	Node      fleet.Node
	Clustered bool
	Instances []incus.Instance // several after an interrupted update

	key  string
	told string // the digest of the configuration that it has
}

// PlacementsOf returns a site for each node.
func PlacementsOf(bridge network.Addressed, nodes fleet.Fleet, project inventory.Project) (all []*Placement) {
	for _, node := range nodes.Nodes {
		s := &Placement{Bridge: bridge, Node: node, Clustered: nodes.Mode == fleet.Cluster}
		s.Instances = project.OfApp(s.Name())
		if len(s.Instances) == 1 { // an offline node doesn't tell
			s.key = s.Instances[0].Config[app.KeyLinkKey]
		}
		all = append(all, s)
	}
	return all
}

// Name returns the name of the link's App and instance.
func (s *Placement) Name() string {
	if !s.Clustered {
		return app.LinkName(s.Bridge.Name, "")
	}
	return app.LinkName(s.Bridge.Name, s.Node.Name)
}

// Set is the links that an owner needs.
type Set struct {
	Engine *rollout.Engine
	Owner  Owner
	// Content returns the addresses and the names for the links of a bridge.
	Content func(network.Addressed) link.Config

	Sites   []*Placement
	Away    []*Placement     // on the nodes that are offline or evacuated
	surplus []incus.Instance // on no bridge or node that needs one
}

// NewSet compares the links in a project with those that are needed.
func NewSet(e *rollout.Engine, owner Owner, project inventory.Project, needed []*Placement, content func(network.Addressed) link.Config) Set {
	l := Set{Engine: e, Owner: owner, Content: content, surplus: Of(project, owner.Tag)}
	for _, s := range needed {
		l.surplus = slices.DeleteFunc(l.surplus, func(raw incus.Instance) bool { return raw.Config[app.KeyApp] == s.Name() })
		if s.Node.Online() {
			l.Sites = append(l.Sites, s)
		} else {
			l.Away = append(l.Away, s)
		}
	}
	return l
}

// Match reports whether all links run, are of this provider, and have their configuration.
func (l *Set) Match() bool {
	isOutdated := func(s *Placement) bool {
		return !s.isCurrent() || s.Instances[0].Config[app.KeyLinkConfig] != digestOf(l.configOf(s))
	}
	return len(l.surplus) == 0 && !slices.ContainsFunc(l.Sites, isOutdated)
}

// HasOtherBuild reports whether Provide replaces a link that works.
func (l *Set) HasOtherBuild() bool {
	return slices.ContainsFunc(l.Sites, func(s *Placement) bool { return s.Fits() && !s.isCurrent() })
}

// Provide makes the links match. A new link gets the root disk of the Apps beside it.
func (l *Set) Provide(ctx context.Context, beside []plan.Request) error {
	if err := Delete(ctx, l.Engine, l.surplus); err != nil {
		return err
	}
	if err := l.each(ctx, func(ctx context.Context, s *Placement) error { return l.start(ctx, s, beside) }); err != nil {
		return err
	}
	return l.each(ctx, l.configure)
}

// linksAtOnce leaves a small server the time for the links that run.
const linksAtOnce = 3

// each waits for all calls, also after an error.
func (l *Set) each(ctx context.Context, do func(context.Context, *Placement) error) error {
	var calls errgroup.Group
	calls.SetLimit(linksAtOnce)
	for _, s := range l.Sites {
		calls.Go(func() error {
			if err := do(ctx, s); err != nil {
				return fmt.Errorf("link %s: %w", s.Name(), err)
			}
			return nil
		})
	}
	return calls.Wait()
}
