package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// stopNew stops the new instance, because only stopped instances can be renamed. The old instance still serves.
func (c *creation) stopNew(ctx context.Context) error {
	if c.rep.next.Name == c.rep.Instance {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	return c.instances.Stop(ctx, c.rep.next.Name, c.want.App.VM)
}

// renameNew transfers the old instance's name and MAC addresses, and thus its IP addresses, to the new instance. Both must be stopped.
func (c *creation) renameNew(ctx context.Context) error {
	rep := c.rep
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout+c.instances.StopTimeout)
	defer stop()
	var addresses map[string]string
	if rep.Steps.Has(plan.SuspendOld) {
		addresses = inventory.HardwareAddresses(rep.Current.Config) // the original MAC addresses: suspendOld has replaced them on the old instance
	}
	if aside := app.WithGeneration(rep.Instance, rep.Current.Tags.Generation); rep.Current.Name != aside {
		var err error
		rep.Current, err = c.renamed(ctx, rep.Current, aside, nil)
		if err != nil {
			return err
		}
	}
	if rep.next.Name == rep.Instance {
		return nil
	}
	if rep.reached == started { // an earlier apply started it
		if err := c.instances.Stop(ctx, rep.next.Name, c.want.App.VM); err != nil {
			return err
		}
	}
	var err error
	rep.next.Name, err = c.instances.Rename(ctx, rep.next.Name, rep.Instance, addresses)
	if err != nil {
		return err
	}
	rep.next.Reset()
	rep.reached = created
	if rep.inheritsAddress() {
		if err := c.instances.SetAddress(ctx, rep.next.Name, rep.spot.Address, c.containers.StaticGateway()); err != nil {
			return err
		}
	}
	rep.deadline = c.Clock.Now().Add(c.want.Rollout.HealthyDeadline)
	if !c.lacksFiles {
		return nil
	}
	return c.pushFiles(ctx)
}
