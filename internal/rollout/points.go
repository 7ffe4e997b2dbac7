package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// RestorePoints returns the restore points of an App, or of a stack with the given Apps, newest first.
func (e *Engine) RestorePoints(ctx context.Context, owner string, apps ...string) ([]restore.Point, error) {
	if len(apps) == 0 {
		apps = []string{owner}
	}
	return e.Points().List(ctx, owner, apps)
}

// Points returns the restore points for a caller that changes no App.
func (e *Engine) Points() *restore.Store {
	return e.pointsOn(e.newVolumes(inventory.App{}, func(string, string, ...any) {}))
}

func (e *Engine) pointsOn(volumes *volume.Store) *restore.Store {
	instances := e.newInstances() // without an App's stop_timeout, because it also stops other Apps
	instances.Warn = volumes.Warn
	return &restore.Store{Incus: e.Incus, Reader: e.reader(), Types: e.Types, Instances: instances, Volumes: volumes}
}

func (s *scope) points() *restore.Store { return s.pointsOn(s.volumes) }

func restoreChange(r *run) restore.Change {
	return restore.Change{Want: r.want, Plan: r.plan, Seen: r.seen, Volumes: r.volumes}
}

func (g group) changes() []restore.Change {
	var all []restore.Change
	for _, r := range g {
		all = append(all, restoreChange(r))
	}
	return all
}

func nextImage(r *run) restore.Next {
	return restore.Next{Version: r.image.Version, Image: r.want.App.Image, Fingerprint: r.image.Fingerprint}
}

// planPruning finds the restore points that the rollout makes surplus. The first App of each owner gets the result.
func (g group) planPruning(ctx context.Context) error {
	byOwner := map[string]group{}
	for _, r := range g {
		if a := r.want.App; r.plan.Order != plan.Members && (len(a.Volumes) > 0 || a.SharesRestorePoints()) {
			owner := restoreChange(r).Owner()
			byOwner[owner] = append(byOwner[owner], r)
		}
	}
	for _, apps := range byOwner {
		var err error
		if apps[0].pruning, err = apps[0].points().PlanPruning(ctx, apps.changes()); err != nil {
			return err
		}
	}
	return nil
}

// Pruned names the restore points that the apply of an App, or of the services of a stack, will delete. It changes nothing.
func (e *Engine) Pruned(ctx context.Context, apps ...Planned) ([]inventory.Problem, error) {
	g, err := e.plannedGroup(ctx, apps)
	if err == nil {
		err = g.planPruning(ctx)
	}
	if err != nil {
		return nil, err
	}
	return g[0].pruning.Notices(), nil
}

// prune deletes the restore points that the Apps no longer keep, and their images.
func (g group) prune(ctx context.Context, succeeded bool) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for _, r := range g {
		images, err := r.points().Prune(ctx, r.pruning, succeeded)
		r.images(nil).DeleteUnused(ctx, images)
		if err != nil && succeeded && !r.want.Prior.New {
			return r.stopped("delete old restore points", "", err)
		}
		if err != nil { // an error would make Terraform taint a new App, or hide the failure
			r.warn("Cleanup incomplete", "the provider could not delete old restore points: %s.", err)
		}
	}
	return nil
}
