package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file connects the engine to package restore, which manages restore points: the images and volume snapshots of one or several Apps at one
// moment. It also prunes the restore points that are no longer kept after a rollout.

// RestorePoints returns the restore points of an App, or of a stack with the given Apps, newest first.
func (e *Engine) RestorePoints(ctx context.Context, owner string, apps ...string) ([]restore.Point, error) {
	if len(apps) == 0 {
		apps = []string{owner}
	}
	return e.PointStore().List(ctx, owner, apps)
}

// OwnerOf returns the name of the App or stack to which a group's restore points belong.
func OwnerOf(wants []plan.Request) string { return restore.PlannedApp{Want: wants[0]}.Owner() }

// ReadLive reads the current instances and volumes of a group, including those of the upstream Apps whose data is part of its restore points.
func (e *Engine) ReadLive(ctx context.Context, wants []plan.Request) (restore.Live, error) {
	a := wants[0].App
	if a.IsService() {
		return e.PointStore().ReadStack(ctx, a.Owner, newGroup(wants).names)
	}
	return e.PointStore().ReadLive(ctx, a.Name, append([]string{a.Name}, a.Owned()...)...)
}

// PointStore returns the store of restore points, for use outside a rollout.
func (e *Engine) PointStore() *restore.Store { return e.pointStoreOn(e.Volumes(nil)) }

// Sweeper returns the sweeper with which an apply or a destroy deletes leftover temporary objects. pools are searched if the client can't list all
// pools.
func (e *Engine) Sweeper(pools []string) temporary.Sweeper {
	return temporary.Sweeper{Points: e.pointStoreOn(e.Volumes(pools)), Networks: e.Incus, LockNetworks: e.LockNetworks}
}

// pointStoreOn returns a store of restore points that works on the given store of volumes, and sends its warnings to the same place.
func (e *Engine) pointStoreOn(volumes *volume.Store) *restore.Store {
	// Use a new client without any App's stop_timeout, because the store also stops other Apps.
	instances := e.Instances()
	instances.Warn = volumes.Warn
	return &restore.Store{Incus: e.Incus, Reader: e.reader(), Types: e.Types, Instances: instances, Volumes: volumes}
}

func (s *scope) pointStore() *restore.Store { return s.engine.pointStoreOn(s.volumes) }

// plannedAppOf describes a run for package restore.
func plannedAppOf(r *run) restore.PlannedApp {
	return restore.PlannedApp{Want: r.want, Plan: r.plan, Observed: r.seen, Volumes: r.volumes}
}

func (g *group) plannedApps() []restore.PlannedApp {
	var all []restore.PlannedApp
	for _, r := range g.runs {
		all = append(all, plannedAppOf(r))
	}
	return all
}

// returnsTo returns the restore point that the App's data returns to, or "". A service also takes part in a return that only others of its stack plan.
func (r *run) returnsTo() string {
	if target := r.group.joint.Target; target != nil {
		return target.Name
	}
	return r.plan.RestorePoint
}

// expectedBuild returns the build that the App's new instances must get. In a return, that is the build in the restore point, because the image's
// tag may point to another one by now.
func expectedBuild(r *run) plan.Expected {
	if target := r.group.joint.Target; target != nil {
		if saved, _ := target.App(r.appName); saved.Image != "" && r.want.HasImage(saved.Image) {
			return plan.Expected{Fingerprint: saved.Fingerprint, Digest: saved.Digest}
		}
	}
	return r.want.Expected
}

// nextImage describes the image of the run's new instances for package restore.
func nextImage(r *run) restore.Next {
	return restore.Next{Version: r.image.Version, Image: r.want.App.Image, Fingerprint: r.image.Fingerprint, Digest: r.image.Digest}
}

// planPruning determines which restore points to delete when the rollout ends.
func planPruning(g *group, ctx context.Context) (err error) {
	r := g.first()
	isDatabaseCluster := r.plan.Order == plan.Members
	hasNoData := len(r.want.App.Volumes) == 0 && !r.want.App.SharesRestorePoints()
	if isDatabaseCluster || hasNoData {
		return nil
	}
	g.pruning, err = g.pointStore().PlanPruning(ctx, g.plannedApps())
	if err != nil {
		return g.unchangedFailure(nil, "read its restore points", err)
	}
	return nil
}

// prune is the stage that prunes restore points after a successful rollout.
func prune(g *group, ctx context.Context) error { return g.prune(ctx, true) }

// prune deletes the restore points that the group no longer keeps, and their images. succeeded is false after a rollback.
func (g *group) prune(ctx context.Context, succeeded bool) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	images, err := g.pointStore().Prune(ctx, g.pruning, succeeded)
	g.engine.Images(nil).DeleteUnused(ctx, images) // nil: deleting needs no architectures
	if err != nil && succeeded && !g.first().want.Prior.New {
		return g.partwayFailure("delete old restore points", "", err)
	}
	// Only warn: an error would make Terraform taint a new App, or would hide the failure that caused a rollback.
	if err != nil {
		g.warn("Cleanup incomplete", "the provider could not delete old restore points: %s.", err)
	}
	return nil
}
