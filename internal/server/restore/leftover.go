package restore

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file recognizes leftover restore points. An update takes its restore point before it replaces any instance, so if the update is interrupted or
// rolled back, the restore point marks no change of version. Such a leftover isn't offered to the user, and the next apply deletes it.

// markLeftovers sets Point.isLeftover on each restore point in all, and returns all.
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
		all[n].isLeftover = p.qualifiesAsLeftover(newest)
	}
	return all, nil
}

// activeInstance describes an instance that serves traffic and whose rollout is committed.
type activeInstance struct {
	generation int
	created    time.Time
}

// newestActive returns the active instance with the highest generation of each App, keyed by App name.
func newestActive(instances []incus.Instance) map[string]activeInstance {
	newest := map[string]activeInstance{}
	for _, raw := range instances {
		tags, ours, _ := app.ParseTags(raw.Config)
		// app.KeyPending marks an instance whose rollout may still be rolled back.
		isServing := ours && tags.Phase == app.Active && raw.Config[app.KeyPending] == ""
		if other, there := newest[tags.App]; isServing && (!there || tags.Generation > other.generation) {
			newest[tags.App] = activeInstance{tags.Generation, raw.CreatedAt}
		}
	}
	return newest
}

// qualifiesAsLeftover reports whether p is temporary, or belongs to an update that has replaced none of its Apps' instances. newest is the result of
// newestActive.
func (p Point) qualifiesAsLeftover(newest map[string]activeInstance) bool {
	switch {
	case isTemporary(p.Owner, p.Name):
		return true
	case !p.isAutoPruned(): // not taken for an update
		return false
	case p.AddsInstance && len(p.Apps) > 0: // an update that adds an instance can succeed without replacing any
		return false
	}
	return !slices.ContainsFunc(p.Apps, func(a App) bool { return !a.Upstream && p.wasReplaced(a, newest) })
}

// wasReplaced reports whether App a no longer has the instance that it had at the restore point. The generation alone doesn't show that: after a
// destroy, a new instance can have the same generation again, but it is then younger than the restore point.
func (p Point) wasReplaced(a App, newest map[string]activeInstance) bool {
	i, exists := newest[a.Name]
	if !exists {
		return p.hasRecord() // the record is written last, so without one, these are snapshots of a stack's restore point that was never completed
	}
	return i.generation != a.Generation || p.takenAt().Before(i.created)
}
