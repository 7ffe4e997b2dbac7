package instance

import (
	"context"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Migrate converts the tags (the provider's own config keys) that an earlier release stored on an App's instances to the current format. The caller must
// hold the App's lock.
func (c *Client) Migrate(ctx context.Context, seen inventory.App) error {
	for _, i := range seen.Instances() {
		// i.Config has the stored hash of the instance's configuration. In i.Tags, plan.Recognize may have replaced it with the hash that this release
		// computes for the same configuration.
		hashChanged := i.Config[app.KeySpec] != i.Tags.Spec
		needsMigration := i.Format0 || hashChanged // format 0 is that of the earlier release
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
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = i.Tags.Spec, i.Tags.InPlace // the hashes as updated by plan.Recognize
	// The binding holds the settings with which the App's files are rendered again when an App that it depends on changes.
	if binding := i.Config[app.KeyBinding]; binding != "" {
		put.Config[app.KeyBinding] = binding
	}
	return c.Update(ctx, i.Name, put, etag)
}
