package rollout

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// lockstep is a rollout in which all instances stop, one restore point is taken, and all start again. Its Apps share it.
type lockstep struct {
	restore.Rollout
	group  group
	points *restore.Store

	began     time.Time // when the downtime began
	committed bool      // the first new instance may have the record of the commit
	opened    bool      // ports may be open again
	kept      string    // name of the restore point with the data that the rollback discards; empty for none
}

// needsLockstep reports whether the group replaces instances whose data is restored together, or adds an instance to a stack.
func (g group) needsLockstep() bool {
	return slices.ContainsFunc(g, func(r *run) bool { return r.plan.Lockstep || r.want.App.Stack != "" && r.plan.Has(plan.Create) })
}

// joinLockstep reads what a lockstep rollout needs, and gives each App the image of the restore point that it returns to.
func (g group) joinLockstep(ctx context.Context) error {
	if !g.needsLockstep() {
		return nil
	}
	lead := g[0]
	l := &lockstep{group: g, points: lead.points()}
	var err error
	if l.Rollout, err = l.points.Prepare(ctx, g.changes()); err != nil {
		return lead.unchanged(nil, "prepare a restore point", err)
	}
	l.Upstreams = slices.DeleteFunc(l.Upstreams, func(a inventory.App) bool { return slices.Contains(lead.group, a.Name) })
	for _, r := range g {
		if r.lockstep = l; l.Target == nil {
			continue
		}
		r.plan.RestorePoint = l.Target.Name
		if then, _ := l.Target.App(r.name); then.Image != "" && r.want.HasImage(then.Image) { // its tag may have moved since
			r.want.Expected.Fingerprint, r.want.Expected.Digest = then.Fingerprint, then.Digest
		}
	}
	return nil
}

// forward takes the steps that can be undone. It commits before any traffic is switched, so that a kill never costs what clients have
// written from then on. A failure during the settle time revokes the commit.
func (l *lockstep) forward(ctx context.Context) (*run, error) {
	g, lead := l.group, l.group[:1]
	for _, stage := range []struct {
		each func(context.Context, func(*run, context.Context) error) (*run, error)
		do   func(*run, context.Context) error
	}{
		{g.each, l.create},
		{lead.each, l.clearPoint},
		{g.backward().each, l.closePorts},
		{g.againstUpstreams, l.stop},
		{g.together, l.suspend},
		{g.each, l.adoptFiles},
		{lead.each, l.takePoint},
		{g.each, copyFolders},
		{g.together, l.rename},
		{lead.each, l.noteHandover},
		{g.alongUpstreams, l.start},
		{g.together, (*run).checkStillRunning},
		{lead.each, l.commit},
		{g.each, l.open},
	} {
		if r, err := stage.each(ctx, stage.do); err != nil {
			return r, err
		}
	}
	return l.settle(ctx)
}

// create creates the new instances while the old ones still serve.
func (l *lockstep) create(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Steps = rep.Steps.InLockstep(); rep.Action == plan.Create && len(l.Point.Apps) > 0 { // there is something to return to
			rep.Steps.Forward = append(rep.Steps.Forward, plan.Settle)
		}
		if rep.todo = rep.Steps.All(); rep.Action == plan.Replace {
			rep.point = l.Point
		}
	}
	err := r.each(ctx, createParallel, plan.Replace, func(ctx context.Context, rep *replica) error { return r.takeBefore(ctx, rep, plan.RouteAway) })
	if err != nil {
		return err
	}
	return r.each(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error { return r.takeBefore(ctx, rep, plan.StartInstance) })
}

// clearPoint deletes what an interrupted apply has left under the name of the restore point. It is the last step before the downtime.
func (l *lockstep) clearPoint(r *run, ctx context.Context) error {
	err := l.points.Delete(ctx, l.Point)
	l.began = r.Clock.Now()
	return failedTo("prepare restore point "+l.Point.Name, err)
}

func (l *lockstep) closePorts(r *run, ctx context.Context) error {
	return failedTo("close its ports", r.router.ClosePorts(ctx))
}

// stop stops all instances of an App, also those that stay.
func (l *lockstep) stop(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() || rep.Current == nil {
			continue
		}
		if err := retry.ExplainCancel(context.Cause(ctx)); err != nil {
			return failedTo("stop "+rep.Current.Name, err)
		}
		r.log(r.withReplica(ctx, rep), "stop "+rep.Current.Name, nil)
		stopped := *rep.Current
		stopped.Running, stopped.Frozen, rep.paused = false, false, true
		err := r.router.Withdraw(ctx, rep.Current)
		if rep.Current = &stopped; err == nil {
			err = uninterrupted(ctx, func(ctx context.Context) error { return r.instances.Stop(ctx, stopped.Name, stopped.VM) })
		}
		if err != nil {
			return failedTo("stop "+stopped.Name, err)
		}
	}
	return r.each(ctx, createParallel, plan.Replace, through(r, plan.StopOld))
}

func (l *lockstep) suspend(r *run, ctx context.Context) error {
	return r.each(ctx, 1, plan.Replace, through(r, plan.SuspendOld))
}

// rename takes the last steps before the start, so that no service waits for those of its upstreams.
func (l *lockstep) rename(r *run, ctx context.Context) error {
	return r.each(ctx, 1, plan.Replace, through(r, plan.RenameNew))
}

// takePoint stops the upstreams, takes the restore point, changes the data if the rollout returns to another one, and starts the upstreams.
func (l *lockstep) takePoint(r *run, ctx context.Context) error {
	steps := []namedStep{{"take restore point " + l.Point.Name, l.snapshot}}
	for _, a := range l.Upstreams {
		steps = slices.Insert(steps, 0, namedStep{"stop upstream App " + a.Name, func(ctx context.Context) error { return l.points.Stop(ctx, a) }})
	}
	steps = append(steps, namedStep{"record how to return to restore point " + l.Point.Name, l.openJournal})
	if l.Target != nil {
		restores := func(ctx context.Context) error { return l.points.Restore(ctx, *l.Target, l.Restores) }
		steps = append(steps, namedStep{"restore the data from restore point " + l.Target.Name, restores})
	}
	for _, step := range steps {
		err := retry.ExplainCancel(context.Cause(ctx))
		if err == nil {
			r.log(ctx, step.text, nil)
			err = uninterrupted(ctx, step.do) // the server would continue, and a rollback must not overlap with that
		}
		if err != nil {
			return failedTo(step.text, err)
		}
	}
	return l.group.startUpstreams(ctx, l.Upstreams)
}

type namedStep struct {
	text string
	do   func(context.Context) error
}

// adoptFiles moves files out of old instances into volumes, which then belong to the restore point.
func (l *lockstep) adoptFiles(r *run, ctx context.Context) error {
	return r.each(ctx, 1, plan.Replace, func(ctx context.Context, rep *replica) error {
		volumes, err := rep.volumes.AdoptFiles(ctx, rep.Current)
		for _, v := range volumes {
			l.Point.Include(r.want.App, v)
		}
		return failedTo("move its writable files to volumes", err)
	})
}

func (l *lockstep) snapshot(ctx context.Context) error {
	for _, r := range l.group {
		if slices.ContainsFunc(r.replicas, func(rep *replica) bool {
			return rep.Action == plan.Replace && rep.Current.Tags.Image != r.image.Fingerprint
		}) {
			l.Point.Leaves(r.name, nextImage(r))
		}
	}
	existing, _ := l.instances()
	return l.points.Take(ctx, l.Point, existing...)
}

// instances returns the names of the instances from before the rollout, and of the new ones that replace none, in the order in which they start.
func (l *lockstep) instances() (existing, added []string) {
	for _, a := range l.Upstreams {
		for _, key := range a.Keys() {
			existing = append(existing, a.Replicas[key].Active.Name)
		}
	}
	for _, r := range l.group {
		for _, rep := range r.replicas {
			if rep.Current != nil {
				existing = append(existing, rep.Current.Name)
			} else if rep.Creates() {
				added = append(added, rep.next.Name)
			}
		}
	}
	return existing, added
}

// openJournal writes the journal on the instance that starts first. An upstream then has it even if the App's own node is offline.
func (l *lockstep) openJournal(ctx context.Context) error {
	j := restore.Journal{Point: l.Point, Group: l.group[0].pending, Images: map[string]string{}}
	for _, a := range l.Upstreams {
		j.Apps = append(j.Apps, a.Name)
	}
	for _, r := range l.group {
		j.Apps, j.Images[r.name], j.Replaces = append(j.Apps, r.name), r.want.App.Image, j.Replaces || r.plan.Has(plan.Replace)
	}
	return l.points.Open(ctx, slices.Concat(l.instances())[0], j)
}

func (l *lockstep) noteHandover(r *run, _ context.Context) error {
	for _, other := range l.group {
		for _, rep := range other.replicas {
			if rep.measuresHandover() && l.Target == nil {
				rep.handover = r.Clock.Now().Sub(l.began)
			}
		}
	}
	return nil
}

// start starts the instances of an App, each behind its health gate.
func (l *lockstep) start(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Action == plan.Leave || rep.Action == plan.Update {
			now, _, err := r.restart(ctx, rep.next.App, rep.Current, r.want.Rollout.MinHealthyTime, r.want.Rollout.HealthyDeadline)
			if err != nil {
				return &stepError{kind: ErrGate, instance: rep.Current.Name, doing: "bring " + rep.Current.Name + " back into service", err: err}
			}
			rep.resume(now)
		}
		if rep.staysInPlace() {
			if err := r.takeForward(ctx, rep); err != nil {
				return err
			}
		}
	}
	parallel := r.want.Rollout.Parallel(r.want.Replicas, len(r.replicas))
	promote := func(ctx context.Context, rep *replica) error {
		rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
		return through(r, plan.Promote)(ctx, rep)
	}
	if err := r.each(ctx, parallel, plan.Replace, promote); err != nil {
		return err
	}
	return r.each(ctx, parallel, plan.Create, promote)
}

// commit records the commit on the first new instance. group.decide adds the others.
func (l *lockstep) commit(_ *run, ctx context.Context) error {
	runs, replicas := l.group.newcomers()
	r, name := runs[0], replicas[0].next.Name
	l.committed = true
	r.log(ctx, "commit the rollout unless the settle time fails", nil)
	return failedTo("record the commit of the rollout on "+name, uninterrupted(ctx, func(ctx context.Context) error {
		return r.recordCommit(ctx, name, replicas[0].want.Spec.InPlace.Description, r.pending)
	}))
}

// open switches the traffic of an App to its instances.
func (l *lockstep) open(r *run, ctx context.Context) error {
	l.opened = true
	return uninterrupted(ctx, func(ctx context.Context) error {
		if err := r.each(ctx, 1, plan.Replace, through(r, plan.SwitchTraffic)); err != nil {
			return err
		}
		if !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.serving() != nil }) {
			return nil
		}
		r.router.Announce(ctx)
		if err := r.switchToFirst(ctx); err != nil {
			return failedTo("switch the endpoint to an instance", err)
		}
		return failedTo("open its ports", r.router.OpenPorts(ctx))
	})
}

// settle monitors the new instances of all Apps at the same time. A cancellation only ends that early.
func (l *lockstep) settle(ctx context.Context) (*run, error) {
	errs := make([]error, len(l.group))
	calls, watching := errgroup.WithContext(ctx)
	for n, r := range l.group {
		calls.Go(func() error {
			errs[n] = r.each(r.prefix(watching), len(r.replicas), plan.Replace, r.takeForward)
			if errs[n] == nil {
				errs[n] = r.each(r.prefix(watching), len(r.replicas), plan.Create, r.takeForward)
			}
			return errs[n]
		})
	}
	err := calls.Wait()
	if err == nil {
		return nil, nil
	}
	failed := l.group[slices.IndexFunc(errs, func(one error) bool { return errors.Is(one, err) })]
	if !cancelled(ctx, err) {
		return failed, err
	}
	l.group.skipSettling(failed)
	return nil, nil
}

// closeJournal follows the commit. It must come before any instance is deleted.
func (l *lockstep) closeJournal(ctx context.Context) error {
	r := l.group[0]
	return uninterrupted(ctx, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, r.Clock, func() error { return l.points.Close(ctx, r.name) })
	})
}

// through returns a function that takes a replica's remaining steps up to and including last.
func through(r *run, last plan.Step) func(context.Context, *replica) error {
	return func(ctx context.Context, rep *replica) error {
		for slices.Contains(rep.todo, last) {
			if err := r.takeNext(ctx, rep); err != nil {
				return err
			}
		}
		return nil
	}
}

// uninterrupted calls do with a context that a cancellation of the apply doesn't end.
func uninterrupted(ctx context.Context, do func(context.Context) error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	return do(ctx)
}

// failedTo returns the error of a step that concerns no single instance; nil if err is nil.
func failedTo(doing string, err error) error {
	if err == nil {
		return nil
	}
	return &stepError{doing: doing, err: err}
}
