package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// admit lets the instances of a run reach those of their upstreams that are isolated.
func admit(ctx context.Context, r *run) error {
	if r.want.App.IsService() || r.plan.Empty() {
		return nil
	}
	from := r.site.Network
	if from == "" {
		from = r.seen.Network
	}
	return retry.WhileTemporary(ctx, r.Clock, func() error {
		return network.Admit(ctx, r.Incus, r.seen.Project, r.site.Project, r.name, from, r.want.App.Named(), nil)
	})
}

// revokeAccess closes the firewalls of former upstreams for an App.
func (e *Engine) revokeAccess(ctx context.Context, before inventory.App, former []string, warn func(title, format string, args ...any)) {
	if err := network.Admit(ctx, e.Incus, before.Project, e.reader().Project(), before.Name, "", nil, former); err != nil {
		warn("Cleanup incomplete", "could not update the firewall of a stack, which may still admit this App's network: %s.", err)
	}
}

// LockNetworks is a network.Lock.
func (e *Engine) LockNetworks(ctx context.Context, write func(context.Context) error) error {
	return e.newUpstreams().WithShortLock(ctx, "networks", e.reader().Project(), write)
}
