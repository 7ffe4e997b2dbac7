package restore

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// markLeftovers finds the restore points that the next apply deletes, because their update is unfinished or was rolled back.
func (s *Store) markLeftovers(ctx context.Context, all []Point) ([]Point, error) {
	if len(all) == 0 {
		return nil, nil
	}
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	newest := newestActive(project.Instances)
	for n, p := range all {
		all[n].leftover = p.isLeftover(newest)
	}
	return all, nil
}

// active is an instance that serves, and whose rollout is committed.
type active struct {
	generation int
	created    time.Time
}

// newestActive returns the active instance with the highest generation, by App.
func newestActive(instances []incus.Instance) map[string]active {
	newest := map[string]active{}
	for _, raw := range instances {
		tags, ours, _ := app.ParseTags(raw.Config)
		serves := ours && tags.Phase == app.Active && raw.Config[app.KeyPending] == ""
		if other, there := newest[tags.App]; serves && (!there || tags.Generation > other.generation) {
			newest[tags.App] = active{tags.Generation, raw.CreatedAt}
		}
	}
	return newest
}

// isLeftover reports whether a restore point is temporary, or its instances are still the active ones.
func (p Point) isLeftover(newest map[string]active) bool {
	switch {
	case isTemporary(p.Owner, p.Name):
		return true
	case !p.automatic():
		return false
	case p.Adds && len(p.Apps) > 0: // its update succeeds without replacing an instance
		return false
	}
	return !slices.ContainsFunc(p.Apps, func(a App) bool { return !a.Upstream && p.wasReplaced(a, newest) })
}

// wasReplaced reports whether an App no longer has the instance that it had at the restore point. After a destroy, a new instance can have the
// generation of an earlier one, but is younger than its restore points.
func (p Point) wasReplaced(a App, newest map[string]active) bool {
	i, exists := newest[a.Name]
	if !exists {
		return p.recorded() // without a record, these are the first snapshots of a stack's restore point
	}
	return i.generation != a.Generation || p.taken().Before(i.created)
}
