package backups

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// sweepOpened deletes the temporary databases on this node whose `homelabops open` was killed. No apply deletes them, because an apply may run while they
// are in use.
func (p *Process) sweepOpened(ctx context.Context, project inventory.Project) {
	selves := project.Where(func(raw incus.Instance) bool { return raw.Name == p.Settings.Instance })
	for _, raw := range project.Instances {
		owner := temporary.OpenedOwner(raw.Config[app.KeyReplays])
		if len(selves) == 0 || raw.Location != selves[0].Location || !temporary.IsInstanceOf(owner, raw.Name) {
			continue
		}
		held, err := p.leases.Take(ctx, p.Settings.Project, lease.OfOwner(owner), "sweep")
		if err != nil { // it is in use
			continue
		}

		if err := (temporary.Sweeper{Points: p.restoreStore}).Sweep(ctx, owner); err != nil {
			p.Log.Printf("could not delete %s: %s", raw.Name, err)
		}
		_ = held.Forget(ctx) // a lock that is not released expires
	}
}
