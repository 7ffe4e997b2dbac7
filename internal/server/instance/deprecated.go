package instance

import (
	"context"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Migrate rewrites in the present format the tags that an earlier provider has stored on an App's instances. The caller must hold the lock.
func (c *Client) Migrate(ctx context.Context, seen inventory.App) error {
	for _, i := range seen.Instances() {
		respelled := i.Config[app.KeySpec] != i.Tags.Spec // see plan.Recognize
		if (!i.Format0 && !respelled) || i.Unreachable() {
			continue
		}
		c.Log(ctx, "convert the tags of "+i.Name+" to format "+app.FormatTag, nil)
		if err := retry.WhileTemporary(ctx, c.Clock, func() error { return c.migrateTags(ctx, i) }); err != nil {
			return fmt.Errorf("could not write the tags of %s: %w", i.Name, err)
		}
	}
	return nil
}

func (c *Client) migrateTags(ctx context.Context, i *inventory.Instance) error {
	raw, etag, err := c.Incus.GetInstance(ctx, i.Name)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Config = maps.Clone(app.Current(raw.Config))
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = i.Tags.Spec, i.Tags.InPlace // as plan.Recognize has left them
	if binding := i.Config[app.KeyBinding]; binding != "" {
		put.Config[app.KeyBinding] = binding
	}
	return c.Update(ctx, i.Name, put, etag)
}
