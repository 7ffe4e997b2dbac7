package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// An upstream is an App that another App depends on, such as its database. An App owns the upstreams for which it sets restore = true: their data is
// part of its restore points, so its applies must lock, stop and start them too. This file locks and starts owned upstreams.
//
// A run is the rollout of one App, and a group is the runs applied together. group.Upstreams lists the owned upstreams that stop for the restore point.

// appsToLock returns the names of the Apps of a rollout, and of the upstreams whose data the rollout may restore.
func appsToLock(wants []plan.Request) []string {
	var all []string
	for _, want := range wants {
		all = append(all, want.App.Name)
	}
	for _, want := range wants {
		isNewApp := want.Prior.New
		if !isNewApp || want.App.Backup.To != "" { // a new App touches its upstreams only if it may restore a backup
			all = append(all, slices.DeleteFunc(want.App.Owned(), func(name string) bool { return slices.Contains(all, name) })...)
		}
	}
	return all
}

// LockGroup locks the Apps of a rollout and the upstreams whose data they may restore. It returns an engine and a context to use under the locks,
// and a function that releases the locks. If a lock is lost, the engine rejects writes and the context is cancelled.
func (e *Engine) LockGroup(ctx context.Context, wants []plan.Request) (*Engine, context.Context, func(), error) {
	names := newGroup(wants).names
	locked, whileLocked, release, err := e.lockAll(ctx, appsToLock(wants))
	// If the lock of an upstream has failed, report the failure under the App that the user is applying.
	if f := (*Failure)(nil); errors.As(err, &f) && !slices.Contains(names, f.App) {
		f.Doing, f.App = fmt.Sprintf("take the lock of its upstream App %q", f.App), names[0]
		if errors.Is(f.Cause, errBusyHere) { // another resource of the same Terraform run holds the lock
			f.Advice = "Refer to the upstream by its id, so that Terraform changes it first."
		}
	}
	return locked, WithLogPrefix(whileLocked, strings.Join(names, ", ")), release, adviseRetry(ctx, err)
}

// resumeUpstreams runs before the rollout changes the App. It starts the owned upstreams that are stopped, as an earlier, interrupted apply may have left
// them. It skips upstreams that are part of this rollout themselves.
func resumeUpstreams(r *run, ctx context.Context) error {
	if r.want.Prior.New || r.plan.Empty() {
		return nil
	}

	stopped, err := r.pointStore().StoppedUpstreams(ctx, slices.DeleteFunc(r.want.App.Owned(), r.group.hasApp))
	if err == nil {
		err = r.group.startUpstreams(ctx, stopped)
	}
	if err != nil {
		f := r.asFailure(err)
		return r.partwayFailure(f.Doing, "", f.Cause)
	}
	return nil
}

// unlessJoint wraps a stage so that it is skipped in a joint rollout: one that stops all old instances and then starts all new ones together. It wraps
// resumeUpstreams, because such a rollout stops all instances anyway.
func unlessJoint(do func(*run, context.Context) error) func(*run, context.Context) error {
	return func(r *run, ctx context.Context) error {
		if r.group.isJoint() {
			return nil
		}
		return do(r, ctx)
	}
}

// startOwnedUpstreams starts the upstreams that this apply has stopped in takeRestorePoint.
func startOwnedUpstreams(g *group, ctx context.Context) error {
	if len(g.joint.Upstreams) > 0 { // once an upstream runs, its data may differ from the restore point, which a rollback must know
		g.joint.mayHaveRunOnData.Store(true)
	}
	return g.startUpstreams(ctx, g.joint.Upstreams)
}

// resumeOwnedUpstreams starts the owned upstreams during a rollback. It adds a failure to the list of what could not be undone, and returns nil so
// that the rollback continues.
func resumeOwnedUpstreams(b *groupRollback, ctx context.Context) error {
	if err := b.startUpstreams(ctx, b.joint.Upstreams); err != nil {
		b.apps[0].left = append(b.apps[0].left, fmt.Sprintf("Could not %s.", err))
	}
	return nil
}

// upstreamCheckInterval is the longest interval between the health checks of an upstream that has just been started. It is short because the App is
// down until the upstream is healthy.
const upstreamCheckInterval = 250 * time.Millisecond

// startUpstreams starts owned upstreams, and waits until they are healthy.
func (g *group) startUpstreams(ctx context.Context, upstreams []inventory.App) error {
	for _, a := range upstreams {
		ownsUpstream := func(r *run) bool { return r.want.App.Restore[a.Name] }
		r := g.runs[slices.IndexFunc(g.runs, ownsUpstream)]
		r.log(ctx, "start upstream App "+a.Name, app.StepLogFields())
		change, timeout := changeOf(r), r.want.Rollout.RollbackTimeout()
		change.Want.Health.Interval = min(change.Want.Health.Interval, upstreamCheckInterval)
		err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.pointStore().StartApp(ctx, a.Name) })
		if err == nil {
			if err = preflight.AwaitUpstream(ctx, change, a.Name, r.Clock.Now().Add(timeout)); err != nil && ctx.Err() == nil {
				err = fmt.Errorf("it did not become healthy within %s: %w", retry.Text(timeout), err)
			}
		}
		if err != nil {
			return failedTo("start upstream App "+a.Name, err)
		}
	}
	return nil
}

// RestoreOwned restores the data of the upstreams of an App that has no instances. The data of the restore point p is on spares, which are separate
// volumes that no instance mounts. The upstreams' current volumes become spares in turn. The engine must hold the locks of the upstreams.
func (e *Engine) RestoreOwned(ctx context.Context, upstreams []string, p restore.Point) (app.Warnings, error) {
	s := e.newScope(p.Owner)
	s.volumes = e.newVolumes(inventory.App{}, s.warn)
	err := uninterrupted(ctx, func(ctx context.Context) error { return s.pointStore().RestoreApps(ctx, upstreams, p) })
	return s.warnings, err
}
