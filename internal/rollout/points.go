package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// RestorePoints returns the restore points of an App, or of a stack with the given Apps, newest first.
func (e *Engine) RestorePoints(ctx context.Context, owner string, apps ...string) ([]restore.Point, error) {
	if len(apps) == 0 {
		apps = []string{owner}
	}
	return e.readPoints().List(ctx, owner, apps)
}

// readPoints returns the restore points for a caller that changes nothing.
func (e *Engine) readPoints() *restore.Store {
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

// lockedApps returns the Apps of a rollout, and the upstreams whose data it may restore.
func lockedApps(wants []plan.Request) []string {
	var all []string
	for _, want := range wants {
		all = append(all, want.App.Name)
	}
	for _, want := range wants {
		if !want.Prior.New {
			all = append(all, slices.DeleteFunc(want.App.Owned(), func(name string) bool { return slices.Contains(all, name) })...)
		}
	}
	return all
}

// lockGroup is lockAll for lockedApps. names are those of the requests.
func (e *Engine) lockGroup(ctx context.Context, names []string, wants []plan.Request) (*Engine, context.Context, func(), error) {
	locked, whileLocked, release, err := e.lockAll(ctx, lockedApps(wants))
	if f := (*Failure)(nil); errors.As(err, &f) && !slices.Contains(names, f.App) {
		f.Doing, f.App = fmt.Sprintf("take the lock of its upstream App %q", f.App), names[0]
		if errors.Is(f.Cause, errBusyHere) {
			f.Advice = "Refer to the upstream by its id, so that Terraform changes it first."
		}
	}
	return locked, withLogPrefix(whileLocked, strings.Join(names, ", ")), release, err
}

// resolveJournal ends the interrupted lockstep rollout that an App was part of. It locks the other Apps of that rollout for this time.
func (s *scope) resolveJournal(ctx context.Context, seen inventory.App, held []string) (restore.Outcome, error) {
	others := slices.DeleteFunc(inventory.JournalApps(seen.Journal), func(name string) bool { return slices.Contains(held, name) })
	locked, whileLocked, release, err := s.lockAll(ctx, others)
	if f := (*Failure)(nil); errors.As(err, &f) {
		f.Doing, f.App = fmt.Sprintf("take the lock of App %q, to end an interrupted update of both", f.App), s.name
		return restore.Outcome{}, f
	}
	defer release()
	ctx, stop := retry.Detached(s.prefix(whileLocked), retry.CleanupLimit)
	defer stop()
	points := locked.pointsOn(locked.newVolumes(seen, s.warn))
	done, err := points.Resolve(ctx, s.name, true)
	if err != nil {
		f := s.stopped("roll back an interrupted update", "", err)
		f.Now, f.Advice = []string{"The restore point from before that update is kept. Its Apps may be stopped."}, adviceOnRestore(err)
		if !errors.Is(err, lease.ErrLost) {
			f.Kind = ErrRollbackFailed
		}
		return done, f
	}
	if len(done.Restored) == 0 {
		return done, nil
	}
	if len(others) > 0 {
		s.warn("Interrupted update", "the data of %s was restored, because an apply was interrupted while it changed them. Apply %s to bring it back "+
			"into service.", inventory.Joined(done.Restored), inventory.Joined(others))
	}
	if err := points.Delete(ctx, done.Point); err != nil {
		return done, s.stopped("delete restore point "+done.Point.Name, "", err)
	}
	return done, nil
}

// observeResolved is observe, after it has ended any interrupted lockstep rollout. That changes the Apps, so it plans them again.
func (e *Engine) observeResolved(ctx context.Context, names []string, wants []plan.Request, results []Result) (group, error) {
	g, err := e.observe(ctx, names, wants, results)
	at := slices.IndexFunc(g, func(r *run) bool { return r.seen.Journal != nil })
	if at < 0 {
		return g, err
	}
	r := g[at]
	done, err := r.resolveJournal(ctx, r.seen, lockedApps(wants))
	if err == nil {
		g, err = e.observeResolved(ctx, names, wants, results)
	}
	if f := (*Failure)(nil); errors.As(err, &f) && g == nil && len(done.Restored) > 0 {
		f.Now = []string{fmt.Sprintf("An interrupted update was rolled back: %s have their data from before it, and are stopped.", inventory.Joined(done.Restored))}
	}
	if err != nil {
		results[at].Warnings = append(r.warnings, results[at].Warnings...)
		return nil, err
	}
	g[at].warnings = append(r.warnings, g[at].warnings...)
	return g, nil
}

// resumeUpstreams starts the stopped upstreams that the Apps own. An interrupted apply may have stopped them.
func (g group) resumeUpstreams(ctx context.Context) error {
	for _, r := range g {
		if r.lockstep != nil || r.want.Prior.New || r.plan.Empty() {
			continue
		}
		stopped, err := r.points().Stopped(ctx, slices.DeleteFunc(r.want.App.Owned(), func(name string) bool { return slices.Contains(r.group, name) }))
		if err == nil {
			err = g.startUpstreams(ctx, stopped)
		}
		if err != nil {
			f := r.failure(err)
			return r.stopped(f.Doing, "", f.Cause)
		}
	}
	return nil
}

// upstreamPause is the pause between the health checks of an upstream that has just been started. The App is down meanwhile.
const upstreamPause = 250 * time.Millisecond

// startUpstreams starts owned upstreams, and waits until they are healthy.
func (g group) startUpstreams(ctx context.Context, upstreams []inventory.App) error {
	for _, a := range upstreams {
		r := g[slices.IndexFunc(g, func(r *run) bool { return r.want.App.Restore[a.Name] })]
		r.log(ctx, "start upstream App "+a.Name, nil)
		change, limit := changeOf(r), r.want.Rollout.RollbackLimit()
		change.Want.Health.Interval = min(change.Want.Health.Interval, upstreamPause)
		err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.points().Start(ctx, a) })
		if err == nil {
			if err = preflight.AwaitUpstream(ctx, change, a.Name, r.Clock.Now().Add(limit)); err != nil && ctx.Err() == nil {
				err = fmt.Errorf("it did not become healthy within %s: %w", retry.Text(limit), err)
			}
		}
		if err != nil {
			return failedTo("start upstream App "+a.Name, err)
		}
	}
	return nil
}

// prune deletes the restore points that the Apps no longer keep, and their images. A return to a restore point deletes none.
func (g group) prune(ctx context.Context) error {
	byOwner := map[string]group{}
	for _, r := range g {
		if a := r.want.App; r.plan.RestorePoint == "" && r.plan.Order != plan.Members && (len(a.Volumes) > 0 || a.SharesRestorePoints()) {
			owner := restoreChange(r).Owner()
			byOwner[owner] = append(byOwner[owner], r)
		}
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for _, apps := range byOwner {
		r := apps[0]
		images, err := r.points().Prune(ctx, apps.changes(), r.want.Rollout.KeepSnapshots)
		r.images(nil).DeleteUnused(ctx, images)
		if err != nil && !r.want.Prior.New {
			return r.stopped("delete old restore points", "", err)
		}
		if err != nil { // an error would make Terraform taint the App
			r.warn("Cleanup incomplete", "the App was created, but the provider could not delete old restore points: %s.", err)
		}
	}
	return nil
}

// rollBackJournal ends an interrupted lockstep rollout before a destroy, so that the volumes that stay have the data of one moment.
func (d *destruction) rollBackJournal(ctx context.Context) error {
	if d.app.Journal == nil {
		return nil
	}
	done, err := d.resolveJournal(ctx, d.app, []string{d.name})
	if errors.Is(err, restore.ErrMissing) {
		d.warn("Data not restored", "%s.", d.failure(err).Cause)
		err = d.points().Close(ctx, d.name)
	}
	if err != nil {
		return err
	}
	for _, i := range done.Stopped {
		if i.Tags.App == d.name {
			continue
		}
		if err := d.instances.Start(ctx, i.Name); err != nil {
			return fmt.Errorf("could not start %s again: %w", i.Name, err)
		}
	}
	reader := d.reader()
	reader.States = inventory.NoStates
	d.app, err = reader.Read(ctx, d.name, d.app)
	return err
}
