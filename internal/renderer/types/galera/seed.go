package galera

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// sourceScript tests whether a member can be backed up. It succeeds in a synced member, once that member has applied all of the cluster's commits and
// flushed them to disk. The flush is local, so that the other members don't have to wait for it.
const sourceScript = scriptPath + " status && echo 'set wsrep_sync_wait = 1; select 1 from mysql.global_priv limit 1; flush local engine logs' | " +
	scriptPath + " sql"

// Source implements renderer.Seeder.
func (Renderer) Source(renderer.App) renderer.Source {
	return renderer.Source{Path: dataPath, Command: []string{"sh", "-c", sourceScript}}
}

// Found implements renderer.Seeder. It has nothing to do, because the members determine by themselves which of them has the latest data.
func (Renderer) Found(context.Context, renderer.Cluster) error { return nil }
