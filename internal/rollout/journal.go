package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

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
		f.Now = []string{"An interrupted update was rolled back. These Apps have their data from before it, and are stopped: " +
			inventory.Joined(done.Restored) + "."}
	}
	if err != nil {
		results[at].Warnings = append(r.warnings, results[at].Warnings...)
		return nil, err
	}
	g[at].warnings = append(r.warnings, g[at].warnings...)
	return g, nil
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
