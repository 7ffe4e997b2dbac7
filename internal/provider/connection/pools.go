package connection

import (
	"context"
	"errors"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// FullPools returns a warning for each pool of an App that is nearly full. A run reads each pool once, and warns once.
func (c *Connection) FullPools(ctx context.Context, a inventory.App) (diags diag.Diagnostics) {
	for _, i := range a.Instances() {
		node := ""
		if len(a.Nodes) > 0 {
			node = i.Node
		}

		for _, at := range restore.PoolsOf(i.Devices, node) {
			if _, isKnown := c.gauged.LoadOrStore(at, true); isKnown || i.Unreachable() {
				continue
			}
			g, err := restore.ReadPoolUsage(ctx, c.Client, at)
			if err != nil || g.Percent() < restore.FullPercent { // a restricted client may not read it
				continue
			}
			diags.AddWarning("Pool is nearly full", sentence.Of(errors.New(g.Describe(ctx, c.Client)))+
				" An update needs room for its image and its restore point. Enlarge the pool, delete volumes, or lower rollout.keep_snapshots.")
		}
	}
	return diags
}
