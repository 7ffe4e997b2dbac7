package rollout

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file updates the replicas of one App in the procedure byReplica. It decides in which order, and how many at a time, the replicas take their
// steps. Unless old and new instances can run side by side (plan.Together), each replica also commits here, before the next one begins.
//
// "Forward" is the opposite of a rollback here, and has nothing to do with network forwards. To "take" steps means to run them: takeForward runs a
// replica's remaining Forward steps, takeThrough stops after a given part, and takeAll also commits the replica.
//
// Of a replica, rep.Current is the instance from before the update and rep.next the one that serves afterwards. rep.next.Seen is the latter as last
// read from Incus, or nil before the first read.

// createParallel limits how many instances are created, drained or deleted at the same time. A higher limit is no faster, because a
// server creates only a few instances in parallel.
const createParallel = 8

// resizeAll updates the volumes of the instances that are not replaced. It must not run for several Apps concurrently, because Apps may share a
// volume.
func resizeAll(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if !rep.staysInPlace() {
			continue
		}
		if err := r.takeThrough(ctx, rep, plan.Preparing); err != nil {
			return err
		}
	}
	return nil
}

// forward takes the replicas of the App through their steps: first the updates in place, then the additions and replacements. Afterwards it opens
// the published ports and points the endpoint, the App's stable address, at a running instance.
func (r *run) forward(ctx context.Context) error {
	if err := clusterOf(r).readyCluster(ctx); err != nil {
		return err
	}
	for _, rep := range r.replicas {
		if rep.staysInPlace() {
			if err := r.takeForward(ctx, rep); err != nil {
				return err
			}
		}
	}
	if err := r.startStoppedOld(ctx); err != nil {
		return err
	}

	replace := r.replaceIndependent
	if r.plan.Order == plan.Members { // the App's cluster determines the order
		replace = clusterOf(r).replaceMembers
	}
	if err := replace(ctx); err != nil {
		return err
	}

	creates := r.plan.Has(plan.Create, plan.Replace)
	if creates && len(r.replicas) > 1 {
		if err := r.checkStillRunning(ctx); err != nil {
			return err
		}
	}

	if err := r.router.OpenPorts(ctx); err != nil {
		return &stepError{doing: "publish the ports", err: err, inPlace: !creates}
	}
	if !creates {
		return nil
	}
	if err := r.pointEndpointAtFirst(ctx); err != nil {
		return &stepError{doing: "switch the endpoint to an instance", err: err}
	}
	return nil
}

// startStoppedOld starts stopped instances that will be replaced, so that a rollback can return to them. An instance that stays unhealthy is
// not an error, because the update may fix it.
func (r *run) startStoppedOld(ctx context.Context) error {
	started := false
	for _, rep := range r.replicas {
		// A replica that this apply has started must serve before another replica is stopped.
		if rep.Action == plan.Start && rep.next.Seen != nil && r.plan.Has(plan.Replace) {
			if err := r.router.Rejoin(ctx, rep.next.Seen); err != nil {
				return r.partwayFailure("add "+rep.next.Name+" to the endpoint", rep.next.Name, err)
			}
		}
		if !rep.WasStopped() { // true for an instance that is to be replaced, and was already stopped before any update
			continue
		}

		now, err := starterOf(r).startCurrent(ctx, r.want.AppOf(rep.Replica.Key), rep)
		if err != nil {
			r.log(ctx, "could not start a stopped instance before its update; the update continues", map[string]any{"instance": rep.Current.Name, "error": err.Error()})
			continue
		}
		rep.Current = now
		r.seen.Replicas[rep.Replica.Key].Active = now
		started = true
	}

	if !started {
		return nil
	}
	if err := r.router.Repair(ctx, r.seen); err != nil {
		return r.partwayFailure("switch the endpoint to a running instance", "", err)
	}
	return nil
}

// replaceIndependent adds and replaces instances that don't form a cluster.
func (r *run) replaceIndependent(ctx context.Context) error {
	parallel, runSteps := r.want.Rollout.Parallel(r.want.Replicas, len(r.replicas)), r.takeForward
	if r.plan.Order == plan.Together { // no replica commits until all are replaced
		r.continuePromoted()
	} else {
		// Each replica commits before the next one is replaced.
		parallel, runSteps = 1, r.takeAll
	}

	if err := r.addCandidates(ctx); err != nil {
		return err
	}
	if err := r.forEachReplica(ctx, parallel, plan.Replace, runSteps); err != nil {
		return err
	}

	// Promote added replicas last. Until then they receive no traffic, so it is safe to delete them and their data after an interruption.
	return r.forEachReplica(ctx, createParallel, plan.Create, r.takeForward)
}

// continuePromoted treats instances that an interrupted apply promoted as if this run had promoted them, so that a rollback covers them too. It
// skips a replica whose old instance is already deleted, or whose promotion was committed as part of a group.
func (r *run) continuePromoted() {
	for _, rep := range r.replicas {
		// The plan sees such a replica as up to date, and lists its old instance among the leftovers to delete.
		leftovers := rep.Discard
		isUpToDate := rep.Action == plan.Leave && rep.Current != nil
		if !r.plan.Has(plan.Replace) || !isUpToDate || len(leftovers) == 0 {
			continue
		}
		// The old instance keeps the phase Active until it is deleted. KeyCommitted marks the commit of a group, which must not be undone.
		if old := leftovers[len(leftovers)-1]; old.Tags.Phase == app.Active && rep.Current.Config[app.KeyCommitted] == "" {
			// The promoted instance becomes the replica's new instance, and the leftover its old one.
			rep.next.Seen = rep.Current
			rep.next.CreatedByRun = rep.Current.Config[app.KeyRun]
			rep.next.Started = true
			rep.Current = old
			rep.planned.Current = old
			rep.reached = promoted
			rep.Steps.Back = r.plan.UndoSteps(old, plan.Serves) // the steps that return old to service
		}
	}
}

// addCandidates creates the instances of new replicas and waits until they are healthy. Only the creation is limited by createParallel,
// because health checks put little load on the server.
func (r *run) addCandidates(ctx context.Context) error {
	creating := make(chan struct{}, createParallel)
	return r.forEachReplica(ctx, len(r.replicas), plan.Create, func(ctx context.Context, rep *replica) error {
		select {
		case creating <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := r.takeThrough(ctx, rep, plan.Starting); err != nil {
			return err // don't release the semaphore: no more instances should be created
		}
		<-creating
		return r.takeThrough(ctx, rep, plan.Checking)
	})
}

// checkStillRunning checks that the new instances of the replaced replicas still run, while a rollback to the old instances is still possible. The
// replicas that were replaced first have not been monitored since the end of their settle time, the period of observation after a promotion.
func (r *run) checkStillRunning(ctx context.Context) error {
	if !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.Action == plan.Replace && rep.needsRollback() }) {
		return nil
	}
	return r.forEachReplica(ctx, createParallel, plan.Replace, func(ctx context.Context, rep *replica) error {
		if err := r.checker.StillRuns(ctx, &rep.next); err != nil {
			return &stepError{kind: ErrSettle, instance: rep.next.Name, doing: "keep " + rep.next.Name + " running", err: err}
		}
		return nil
	})
}

// forEachReplica calls do for every replica with the given action, with at most `parallel` calls at a time. The first failure cancels the other calls.
func (r *run) forEachReplica(ctx context.Context, parallel int, action plan.Action, do func(context.Context, *replica) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(max(parallel, 1))
	for _, rep := range r.replicas {
		if rep.Action != action {
			continue
		}
		calls.Go(func() error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			return do(ctx, rep)
		})
	}
	return calls.Wait()
}

// pointEndpointAtFirst switches the endpoint to the first replica that keeps running after this apply.
func (r *run) pointEndpointAtFirst(ctx context.Context) error {
	if r.want.Endpoint == nil {
		return nil
	}
	at := slices.IndexFunc(r.replicas, func(rep *replica) bool { return rep.serving() != nil })
	if at < 0 {
		return errors.New("no replica is running")
	}
	rep := r.replicas[at]
	if rep.serving().AddressFor(r.want.Endpoint.ListenAddress) == "" { // no suitable address is known yet, so read the instance again
		if err := r.checker.Refresh(ctx, &rep.next); err != nil {
			return err
		}
	}
	return r.router.Point(ctx, rep.serving())
}
