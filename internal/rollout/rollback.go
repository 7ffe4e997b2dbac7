package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// back undoes a failed rollout in all Apps: replicas return to their old instances, and new instances are deleted. The returned Failure
// says what runs now, and what could not be undone.
func (g *group) back(ctx context.Context, stages []stage[*groupRollback], failed *run, cause error) error {
	goesBack, inPlace := failed.goesBack(ctx, cause)
	ctx, stop := retry.Detached(failed.logContext(ctx), retry.CleanupTimeout)
	defer stop()
	failure := failed.explain(ctx, cause)
	if broken, is := errors.AsType[health.PageError](cause); is {
		pageCheckOf(failed).explainPage(ctx, failure, broken)
	}
	switch lost := errors.Join(failed.lostLock(ctx), cause); {
	case errors.Is(lost, lease.ErrLost): // an error from the App type may not wrap it
		return failed.lost(failure, lost)
	case !goesBack:
		return failed.partwayFailure(failure.Doing, failure.Instance, failure.Cause)
	case failed.want.OnFailure == plan.Keep && !slices.ContainsFunc(g.runs, func(r *run) bool { return !r.createsApp() }):
		return failed.keepFailed(ctx, failure)
	}
	failed.log(ctx, fmt.Sprintf("roll back: could not %s: %s", failure.Doing, failure.Cause), app.Step(fmt.Sprint("failed: ", failure.Cause)))
	var all []*rollback
	for _, r := range g.runs {
		all = append(all, &rollback{run: r, inPlace: inPlace})
	}
	if _, err := runStages(ctx, &groupRollback{group: g, apps: all, reason: failure}, stages...); errors.Is(err, failure) {
		return failure
	} else if err != nil {
		return failed.lost(failure, err)
	}
	for _, b := range all {
		if slices.ContainsFunc(b.undos, func(u *undo) bool { return errors.Is(u.err, lease.ErrLost) }) {
			return failed.lost(failure, cause)
		}
	}
	var ends sync.WaitGroup // Incus needs a second for each port
	for _, b := range all {
		ends.Go(func() { b.end(b.logContext(ctx)) })
	}
	ends.Wait()
	reopenRoutes(ctx, all)
	_ = g.prune(ctx, false) // it only warns
	return addOutcomes(ctx, failure, all)
}

// goesBack reports whether a failure of Forward is rolled back, and whether that includes the changes in place. An App on its own undoes
// them only if a reload is the problem.
func (r *run) goesBack(ctx context.Context, cause error) (back, inPlace bool) {
	var step *stepError
	switch {
	case r.group.isAllOrNothing():
		return true, true
	case errors.As(cause, new(*Failure)):
		return false, false
	case !errors.As(cause, &step) || !step.inPlace:
		return true, false
	}
	reloaded := slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.requested.reload })
	back = step.unhealthyReload || (reloaded && cancelled(ctx, cause) && r.want.Prior.Config != nil && r.seen.Upgraded() == nil)
	return back, back
}

// keepFailed keeps the instances of a failed create for debugging. If an instance started on existing data and never served traffic,
// keepFailed demotes it to a candidate. The run that later deletes the candidate then also restores the data.
func (r *run) keepFailed(ctx context.Context, failure *Failure) error {
	for _, rep := range r.replicas {
		if rep.found.Name == "" || r.router.MayHaveServed(rep.next.Name) || rep.reached < promoted {
			continue
		}
		if err := r.instances.Demote(ctx, rep.next.Seen, r.site.Boot.CanAutorestart); err != nil {
			failure.Now = append(failure.Now, fmt.Sprintf("The volumes of %[1]s already contained data. Deleting the instance will not undo its changes "+
				"to this data, because the provider could not demote %[1]s: %[2]s.", rep.next.Name, err))
		}
	}
	failure.Now = append(failure.Now, "The new instances were kept for debugging (on_failure = \"keep\"). The resource is tainted: the next apply replaces it.")
	failure.Advice = cmp.Or(failure.Advice, "Fix the cause and apply again.")
	return failure
}

// groupRollback takes a group back after a failure.
type groupRollback struct {
	*group
	apps   []*rollback // in the order of group.runs
	reason *Failure    // a stage returns it if the rollback can't go on
}

// rollback takes one App back after a failure.
type rollback struct {
	*run
	inPlace bool     // changes in place are undone too
	undos   []*undo  // the last replica first
	unseen  []*undo  // those whose instances have not been read yet
	left    []string // what could not be undone, apart from the replicas
}

// notBegun returns the Failure for an error before the first change of a rollback; nil if err is nil.
func (b *groupRollback) notBegun(err error) error {
	if err == nil {
		return nil
	}
	b.reason.Kind, b.reason.Advice = ErrRollbackFailed, adviceOnRestore(err)
	b.reason.Now = append(b.reason.Now, fmt.Sprintf("The new version still runs with its data, because the rollback could not begin: %s.", err))
	return b.reason
}

// removeNew takes the new instances away from the data. All Apps must have done that before any old instance starts, or it could connect to a
// new one. An App that is stuck doesn't hold up the others.
func removeNew(b *rollback, ctx context.Context) error {
	b.begin(ctx)
	b.retry(ctx, (*undo).runUntilRestart)
	return nil
}

// resumeOld starts the instances that the rollout has only stopped, and then those that it wanted to replace.
func resumeOld(b *rollback, ctx context.Context) error {
	err := starterOf(b.run).resumeStopped(ctx, func(rep *replica) bool {
		wasDown := (rep.Action == plan.Start || rep.Action == plan.Remove) && !rep.planned.Current.Running() && rep.next.Seen == nil
		return rep.paused && (!wasDown || rep.planned.Current.Halted)
	})
	if err != nil {
		b.left = append(b.left, fmt.Sprintf("Its data was restored, but the rollback is incomplete: %s.", err))
	}
	b.retry(ctx, (*undo).runRemaining)
	return nil
}

// begin finds the replicas that have to be rolled back, and deletes the endpoint of a new App.
func (b *rollback) begin(ctx context.Context) {
	r := b.run
	for _, rep := range slices.Backward(r.replicas) {
		u := &undo{run: r, rep: rep, task: rep.planned, todo: rep.Steps.Back, volumeSet: rep.volumes}
		u.swap = swap{foundDataPoint: rep.found, requested: rep.requested, userDiscards: r.want.Rollout.DiscardsFailedData}
		switch {
		case rep.needsRollback():
			u.isLeftover = rep.Candidate != nil || !rep.Creates()
			u.oldWasDown = rep.WasStopped() && (!r.plan.Joint || !rep.Current.Halted) // any other rollout has tried to start it
			u.mayHaveClientWrites = !u.isLeftover && r.keepsDataOf(rep)
			b.undos, b.unseen = append(b.undos, u), append(b.unseen, u)
		case len(r.group.runs) > 1 && rep.Action == plan.Start && rep.requested.configure && rep.want.Previous != nil:
			u.requested.reload = u.requested.reload || (rep.needsReload() && rep.next.Seen != nil) // it has started with the new files
			b.undos = append(b.undos, u)
		case b.inPlace && (rep.requested.reload || (rep.requested.configure && rep.Action == plan.Update)):
			b.undos = append(b.undos, u)
		}
		if rep.Current != nil && !rep.requested.stop {
			r.router.ResetOverrides(rep.Current.Name) // the old instance still serves, so other Apps can use it
		}
	}
	if r.createsApp() {
		if err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.router.Delete(ctx) }); err != nil {
			b.left = append(b.left, fmt.Sprintf("The endpoint could not be removed: %s.", err))
		}
	}
}

// keepsDataOf reports whether the rollback first keeps what a replica's new instance has written.
func (r *run) keepsDataOf(rep *replica) bool {
	if r.plan.Joint {
		return r.group.joint.failedDataPoint != "" // preserveFailedData has decided for the whole group
	}

	hasEarlierData := len(rep.found.Volumes) > 0
	if rep.Current != nil {
		hasEarlierData = rep.requested.stop && len(rep.Current.Mounts) > 0
	}
	failed := restore.FailedRun{
		HasRun: hasEarlierData && rep.mayHaveRun(), UserDiscards: r.want.Rollout.DiscardsFailedData,
		Inherited: rep.Current == nil, Served: r.router.MayHaveServed(rep.next.Name),
	}
	return restore.DecideFailedData(failed) == restore.SaveFailedData
}

// retry calls take for each replica that is not stuck, and records its error. It retries temporary errors for up to
// retry.RollbackRetryTimeout, unless the replica's node is offline. A failed replica doesn't delay the others.
func (b *rollback) retry(ctx context.Context, take func(*undo, context.Context) error) {
	waiting := slices.DeleteFunc(slices.Clone(b.undos), func(u *undo) bool { return u.err != nil })
	for end := b.Clock.Now().Add(retry.RollbackRetryTimeout); ; {
		b.read(ctx)
		waiting = slices.DeleteFunc(waiting, func(u *undo) bool {
			if !slices.Contains(b.unseen, u) {
				u.err = take(u, ctx)
			}
			return u.err == nil || !retry.Temporary(u.err)
		})
		b.unseen = slices.DeleteFunc(b.unseen, func(u *undo) bool { return !slices.Contains(waiting, u) })
		waiting = b.withoutOffline(ctx, waiting)
		if len(waiting) == 0 || !b.Clock.Now().Before(end) || b.Clock.Sleep(ctx, retry.RetryDelay) != nil {
			b.unseen = nil
			return
		}
	}
}

// read reads the instances of the replicas for which that has not worked yet.
func (b *rollback) read(ctx context.Context) {
	if len(b.unseen) == 0 {
		return
	}
	for _, u := range b.unseen {
		u.err = b.instances.Await(ctx, u.rep.next.Name, u.requested.creation)
	}
	seen, err := b.reader().Read(ctx, b.appName, b.lastKnown())
	b.unseen = slices.DeleteFunc(b.unseen, func(u *undo) bool {
		u.err = cmp.Or(u.err, err)
		if u.err == nil {
			u.err = u.findInstances(seen)
		}
		return u.err == nil
	})
}

func (b *rollback) withoutOffline(ctx context.Context, undos []*undo) []*undo {
	if len(undos) == 0 {
		return nil
	}
	f, err := fleet.Read(ctx, b.Incus)
	if err != nil {
		return undos
	}
	return slices.DeleteFunc(undos, func(u *undo) bool {
		node := u.rep.node
		if u.rep.next.Seen != nil {
			node = cmp.Or(u.rep.next.Seen.Node, node)
		}
		n, known := f.Node(node)
		return known && !n.Online()
	})
}

// end makes sure that the endpoint and the dependent Apps use the old instances, and records their names for the result.
func (b *rollback) end(ctx context.Context) {
	for _, u := range b.undos {
		if u.old != nil {
			u.rep.Current = u.old
			b.router.ResetOverrides(u.old.Name)
		}
		if u.new != nil {
			u.rep.next.Name = u.new.Name
		}
	}
	if !b.createsApp() {
		if err := retry.WhileTemporary(ctx, b.Clock, func() error { return b.router.Confirm(ctx) }); err != nil {
			b.left = append(b.left, fmt.Sprintf("The endpoint was switched back, but the server may not have applied the change: %s.", err))
		}
		if err := retry.WhileTemporary(ctx, b.Clock, func() error { return b.router.ReopenPorts(ctx) }); err != nil {
			b.left = append(b.left, fmt.Sprintf("The published ports may be closed: %s.", err))
		}
	}
	b.router.Announce(ctx)
	b.warnOfFullPools(ctx)
}
