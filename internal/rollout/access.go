package rollout

import (
	"context"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file maintains the firewall rules that let an App reach its upstreams (the Apps that it depends on) if those are on an isolated network, such
// as the network of a stack.

// grantAccess opens the firewalls of the App's isolated upstreams to the App's network. It does nothing for a service of a stack, or if
// the plan changes nothing.
func grantAccess(ctx context.Context, r *run) error {
	if r.want.App.IsService() || r.plan.Empty() {
		return nil
	}

	appNetwork := r.site.Network // the network that this apply deploys to
	if appNetwork == "" {
		appNetwork = r.seen.Network // the network of the existing instances
	}

	upstreams := r.want.App.Named()
	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		return network.Admit(ctx, r.Incus, r.seen.Project, r.site.Project, r.appName, appNetwork, upstreams, nil) // nil: revoke nothing
	})
	if err != nil || !r.plan.Has(plan.Update, plan.Start) { // admitNew admits the new instances
		return err
	}
	return r.updateUpstreamFilters(ctx, r.seen.Project, upstreams, r.want.App)
}

// revokeAccess lets the App's former upstreams and the named ones admit only those of its instances that exist and use them. before is the App as it
// was before the change. A failure is only a warning.
func (s *scope) revokeAccess(ctx context.Context, before inventory.App, named []string) {
	if i := before.First(); i != nil && app.StackOf(i.Config) != "" { // the upstreams of a service only set the start order
		return
	}
	upstreams := slices.Concat(named, formerUpstreams(before))

	// Without a network and without current upstreams, Admit only narrows and removes rules.
	if err := network.Admit(ctx, s.Incus, before.Project, s.engine.Project(), before.Name, "", nil, upstreams); err != nil {
		s.warn("Cleanup incomplete", "could not update the firewall of a stack, which may still admit this App's network: %s.", err)
	}
	if err := s.updateUpstreamFilters(ctx, before.Project, upstreams, renderer.App{}); err != nil {
		s.warn("Cleanup incomplete", "an upstream may still admit the addresses of deleted instances: %s.", err)
	}
}

func formerUpstreams(before inventory.App) (names []string) {
	for _, i := range before.Instances() {
		names = slices.AppendSeq(names, maps.Values(app.Uses(i.Config)))
	}
	return names
}

// LockNetworks calls write while holding the lock that keeps other applies from changing the project's networks. It implements network.Lock.
func (e *Engine) LockNetworks(ctx context.Context, write func(context.Context) error) error {
	return e.newUpstreams().WithShortLock(ctx, "networks", e.Project(), write)
}
