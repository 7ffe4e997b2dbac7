package rollout

import (
	"context"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// migrate rewrites in the present format what an earlier provider has stored on an App's instances. The caller must hold the lock. Snapshots
// come first, because only the tags show that there is something left to do.
func (e *Engine) migrate(ctx context.Context, seen inventory.App, volumes *volume.Store) error {
	if err := volumes.RenameFormat0Snapshots(ctx, seen); err != nil {
		return err
	}
	for _, i := range seen.Instances() {
		respelled := i.Config[app.KeySpec] != i.Tags.Spec // see plan.Recognize
		if !i.Format0 && !respelled || i.Unreachable {
			continue
		}
		e.log(ctx, "convert the tags of "+i.Name+" to format "+app.FormatTag, nil)
		if err := retry.WhileTemporary(ctx, e.Clock, func() error { return e.migrateTags(ctx, i) }); err != nil {
			return fmt.Errorf("could not write the tags of %s: %w", i.Name, err)
		}
	}
	return nil
}

func (e *Engine) migrateTags(ctx context.Context, i *inventory.Instance) error {
	raw, etag, err := e.Incus.GetInstance(ctx, i.Name)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Config = maps.Clone(app.Current(raw.Config))
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = i.Tags.Spec, i.Tags.InPlace // as plan.Recognize has left them
	if binding := i.Config[app.KeyBinding]; binding != "" {
		put.Config[app.KeyBinding] = binding
	}
	return e.newInstances().Update(ctx, i.Name, put, etag)
}
