package galera

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// sourceScript succeeds in a synced member once it has applied all that the cluster has committed, and has that on its disk. The flush is local,
// so that the other members don't wait for it.
const sourceScript = scriptPath + " status && echo 'set wsrep_sync_wait = 1; select 1 from mysql.global_priv limit 1; flush local engine logs' | " +
	scriptPath + " sql"

// Source implements renderer.Seeder.
func (Renderer) Source(renderer.App) renderer.Source {
	return renderer.Source{Path: dataPath, Command: []string{"sh", "-c", sourceScript}}
}

// Found implements renderer.Seeder. The members find the one with the latest data by themselves.
func (Renderer) Found(context.Context, renderer.Cluster) error { return nil }
