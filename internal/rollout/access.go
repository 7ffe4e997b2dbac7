package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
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
	return retry.WhileTemporary(ctx, r.Clock, func() error {
		return network.Admit(ctx, r.Incus, r.seen.Project, r.site.Project, r.appName, appNetwork, upstreams, nil) // nil: revoke nothing
	})
}

// revokeAccess removes the firewall rules that let an App reach its former upstreams. before is the App as it was before the change. A failure is
// only a warning.
func (e *Engine) revokeAccess(ctx context.Context, before inventory.App, former []string, warn func(title, format string, args ...any)) {
	// Without a network and without current upstreams, Admit only removes rules.
	if err := network.Admit(ctx, e.Incus, before.Project, e.reader().Project(), before.Name, "", nil, former); err != nil {
		warn("Cleanup incomplete", "could not update the firewall of a stack, which may still admit this App's network: %s.", err)
	}
}

// LockNetworks calls write while holding the lock that keeps other applies from changing the project's networks. It implements network.Lock.
func (e *Engine) LockNetworks(ctx context.Context, write func(context.Context) error) error {
	return e.newUpstreams().WithShortLock(ctx, "networks", e.reader().Project(), write)
}
