package instance

import (
	"context"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Migrate stores what reading has converted in memory: tags in format 0, and hashes that plan.Recognize has replaced. The caller must hold the App's lock.
func (c *Client) Migrate(ctx context.Context, seen inventory.App) error {
	for _, i := range seen.Instances() {
		needsMigration := i.Format0 || i.Config[app.KeySpec] != i.Tags.Spec
		if !needsMigration || i.Unreachable() {
			continue
		}
		c.Log(ctx, "convert the tags of "+i.Name+" to format "+app.FormatTag, nil)
		if err := retry.WhileTemporary(ctx, c.Clock, func() error { return c.migrateTags(ctx, i) }); err != nil {
			return fmt.Errorf("could not write the tags of %s: %w", i.Name, err)
		}
	}
	return nil
}

// migrateTags rewrites the configuration of one instance. app.InCurrentFormat converts the tags.
func (c *Client) migrateTags(ctx context.Context, i *inventory.Instance) error {
	raw, etag, err := c.Incus.GetInstance(ctx, i.Name)
	if err != nil {
		return err
	}
	put := raw.Put()
	put.Config = maps.Clone(app.InCurrentFormat(raw.Config))
	put.Config[app.KeySpec] = i.Tags.Spec
	return c.Update(ctx, i.Name, put, etag)
}
