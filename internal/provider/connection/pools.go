package connection

import (
	"context"
	"errors"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// FullPools returns a warning for each nearly full storage pool that an App's instances use. Many Apps share a pool, so each pool is checked only once per
// Connection.
func (c *Connection) FullPools(ctx context.Context, a inventory.App) (diags diag.Diagnostics) {
	for _, i := range a.Instances() {
		node := ""
		if len(a.Nodes) > 0 { // the server is a cluster
			node = i.Node
		}

		for _, pool := range restore.PoolsOf(i.Devices, node) {
			if _, alreadyChecked := c.gauged.LoadOrStore(pool, true); alreadyChecked || i.Unreachable() {
				continue
			}
			usage, err := restore.ReadPoolUsage(ctx, c.Client, pool)
			if err != nil || usage.Percent() < restore.FullPercent { // a restricted client may not be allowed to read the usage
				continue
			}
			diags.AddWarning("Pool is nearly full", sentence.Of(errors.New(usage.Describe(ctx, c.Client)))+
				" An update needs room for its image and its restore point. Enlarge the pool, delete volumes, or lower rollout.keep_snapshots.")
		}
	}
	return diags
}
