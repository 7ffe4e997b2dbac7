package rollout

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// The joint procedures create all new instances, stop the old ones, and then start the new ones together. This file has their
// stages that act on instances; procedure.go gives the order. See also joint_data.go and ports_closed.go.
//
// A "kept" instance is one that the rollout doesn't replace. It may still be stopped and started again with the others, which sets rep.paused.
// rep.Current is a replica's instance from before the update, and rep.next the one that serves afterwards.
// r.forEachReplica(ctx, n, action, do) calls do for the replicas with that action, n at a time.
//
// r.turn orders the Apps within a stage: its RecordReady unblocks the Apps that are waiting for this one. Apps stop before the Apps that they depend on
// (their upstreams), and start after them.

// createAll creates the App's new instances, without starting them, while the old ones still serve.
func createAll(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		rep.point = r.group.joint.Point
	}

	if err := r.forEachReplica(ctx, createParallel, plan.Replace, through(r, plan.Preparing)); err != nil {
		return err
	}
	return r.forEachReplica(ctx, createParallel, plan.Create, through(r, plan.Preparing))
}

// stopAll stops all instances of an App, including the kept ones. Two things wait for that: the stop of its upstreams, and the snapshots for the restore
// point. If the App has a single instance, both proceed as soon as its program has exited, without waiting for Incus to finish the stop.
//
// An App that keeps running holds back its clients instead, at the moment at which it would stop.
func stopAll(r *run, ctx context.Context) error {
	if r.keepsRunning {
		if err := holderOf(r).holdKept(ctx); err != nil {
			return err
		}
		r.group.joint.earlySnapshots.recordExit(ctx, r)
		return nil
	}

	if len(r.replicas) == 1 && (len(r.turn.Upstreams) > 0 || r.group.joint.earlySnapshots != nil) {
		r.replicas[0].onExit = func() {
			r.turn.RecordReady()
			r.group.joint.earlySnapshots.recordExit(ctx, r)
		}
	}

	if err := r.stopInstances(ctx); err != nil {
		return err
	}
	r.group.joint.earlySnapshots.recordExit(ctx, r) // does nothing if earlySnapshots is nil
	return nil
}

// stopInstances stops the instances that are not replaced, one at a time, and then the old instances of the replaced replicas.
func (r *run) stopInstances(ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() || rep.Current == nil || r.want.Stopped {
			continue
		}
		if err := retry.ExplainCancel(context.Cause(ctx)); err != nil {
			return failedTo("stop "+rep.Current.Name, err)
		}

		r.log(r.withReplica(ctx, rep), "stop "+rep.Current.Name, app.Step("stop"))
		stopped := *rep.Current
		stopped.State = inventory.Stopped
		rep.paused = true
		err := r.router.Withdraw(ctx, rep.Current)
		rep.Current = &stopped
		if err == nil {
			err = uninterrupted(ctx, func(ctx context.Context) error {
				return r.instances.StopAndNotify(ctx, stopped.Name, stopped.VM, rep.onExit)
			})
		}
		if err != nil {
			return failedTo("stop "+stopped.Name, err)
		}
	}

	return r.forEachReplica(ctx, createParallel, plan.Replace, through(r, plan.Stopping))
}

// suspendAll frees the volumes and addresses of the stopped old instances for the new ones.
func suspendAll(r *run, ctx context.Context) error {
	if err := closeKeptPorts(r, ctx); err != nil {
		return err
	}
	if !r.keepsRunning {
		if err := holderOf(r).holdKept(ctx); err != nil {
			return err
		}
	}
	return r.forEachReplica(ctx, 1, plan.Replace, through(r, plan.Releasing))
}

// renameAll gives the new instances their final names. This is a separate stage before startAll, so that an App doesn't have to wait while its
// upstreams are renamed.
func renameAll(r *run, ctx context.Context) error {
	return r.forEachReplica(ctx, 1, plan.Replace, through(r, plan.Renaming))
}

// measureHandover records for each replica how long the downtime has lasted before its new instance starts. The new instance stores this in its tag
// app.KeyHandover.
func measureHandover(r *run, _ context.Context) error {
	for _, rep := range r.replicas {
		r.noteHandover(rep, r.group.joint.downtimeStart)
	}
	return nil
}

// startAll starts the App's kept instances and then its new ones, and waits for their health gates.
func startAll(r *run, ctx context.Context) error {
	r.group.joint.mayHaveRunOnData.Store(true)
	for _, rep := range r.replicas {
		rep.startsUnchecked = holderOf(r).isHeldOut(rep)
		if rep.paused && (rep.Action == plan.Leave || rep.Action == plan.Update) {
			if err := r.startKept(ctx, rep); err != nil {
				return &stepError{kind: ErrGate, instance: rep.Current.Name, doing: "bring " + rep.Current.Name + " back into service", err: err}
			}
		}
		if rep.staysInPlace() { // the kept instance has steps of its own: an in-place update or a start
			if err := r.takeForward(ctx, rep); err != nil {
				return err
			}
		}
	}
	return r.startNew(ctx)
}

// startKept starts a kept instance that the rollout has stopped, and waits until it is healthy.
func (r *run) startKept(ctx context.Context, rep *replica) error {
	if err := r.forwardPortsEarly(ctx, rep, rep.Current.Name); err != nil {
		return err
	}
	now, err := starterOf(r).startCurrent(ctx, rep.next.App, rep)
	if err == nil {
		rep.resume(now)
	}
	return err
}

// startNew starts the App's new instances and waits for their health gates. To shorten the downtime, the next replica starts as soon as the previous
// one passes its first check. Dependent Apps start as soon as all replicas have passed a check.
func (r *run) startNew(ctx context.Context) error {
	gates, ctx := errgroup.WithContext(ctx)
	starting := make(chan struct{}, max(r.want.Rollout.Parallel(r.want.Replicas, len(r.replicas)), 1)) // semaphore
	var awaitingPass sync.WaitGroup                                                                    // counts the instances that have not passed a check yet
	for _, rep := range r.replicas {
		if !rep.Creates() {
			continue
		}

		starting <- struct{}{}
		awaitingPass.Add(1)
		passed := sync.OnceFunc(func() { <-starting; awaitingPass.Done() })
		rep.next.OnPass = func() { r.healthGate().RecordPass(&rep.next); passed() }
		context.AfterFunc(ctx, passed) // unblocks the loop after a failure, when no further instance can start
		rep.deadline = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline)
		rep.next.IsReplicaDown = true // the replica is down, so check it more often
		gates.Go(func() error {
			err := r.takeThrough(ctx, rep, plan.Checking)
			if err == nil {
				passed() // OnPass is not called if the instance had already passed its gate
			}
			return err
		})
	}

	if awaitingPass.Wait(); ctx.Err() == nil {
		r.turn.RecordReady()
	}
	return gates.Wait()
}

// promoteAll checks the kept instances once more, now that all health gates have passed, and then promotes the new instances.
func promoteAll(r *run, ctx context.Context) error {
	if slices.ContainsFunc(r.replicas, holderOf(r).isHeldOut) && !r.plan.Has(plan.Create, plan.Replace) {
		return nil // see checkHeldOut
	}
	if err := r.checkAllKept(ctx); err != nil {
		return err
	}
	for _, rep := range r.replicas {
		kept, policy := rep.restarted, r.want.Rollout // kept is nil unless the rollout has restarted a kept instance
		if kept == nil || r.checker.Check(ctx, kept) == nil {
			continue
		}
		// This kept instance was restarted after a single passing check and is failing now, so it must pass a full health gate.
		kept.Restarted()
		if _, err := r.checker.Await(ctx, kept, policy.MinHealthyTime, policy.HealthyDeadline, r.Clock.Now().Add(policy.HealthyDeadline)); err != nil {
			return &stepError{kind: ErrGate, instance: kept.Name, doing: "bring " + kept.Name + " back into service", err: err}
		}
	}

	if err := awaitKeptPages(r, ctx); err != nil { // the kept instances must also still serve their web pages
		return err
	}
	if err := r.forEachReplica(ctx, createParallel, plan.Replace, through(r, plan.Promoting)); err != nil {
		return err
	}
	return r.forEachReplica(ctx, createParallel, plan.Create, through(r, plan.Promoting))
}

// checkHeldOut checks the kept instances that couldn't reach the new version before clients were let in.
func checkHeldOut(r *run, ctx context.Context) error {
	if !slices.ContainsFunc(r.replicas, holderOf(r).isHeldOut) {
		return nil
	}
	return r.checkAllKept(ctx)
}

func (r *run) checkAllKept(ctx context.Context) error {
	for _, rep := range r.replicas {
		if err := r.checkKept(ctx, rep); err != nil {
			return &stepError{kind: ErrGate, instance: rep.Current.Name, doing: "bring " + rep.Current.Name + " back into service", err: err}
		}
	}
	return nil
}

// checkKept checks an instance that has kept running during the update or was started without a check, and restarts it if the check fails. Its
// program may not reconnect to a service that was stopped.
func (r *run) checkKept(ctx context.Context, rep *replica) error {
	stays := rep.Action == plan.Leave || rep.Action == plan.Update || (rep.Action == plan.Start && holderOf(r).isHeldOut(rep))
	tookRestorePoint := r.group.joint.mayHaveJournal
	programHasFinished := r.want.Ended
	isUnchecked := r.keepsRunning || holderOf(r).isHeldOut(rep)
	if !isUnchecked || !tookRestorePoint || !stays || programHasFinished {
		return nil
	}
	if r.checker.Check(ctx, r.newCheckTarget(rep.next.App, rep.Current)) == nil {
		return nil
	}
	return r.restartKept(ctx, rep)
}

// restartKept stops and starts a kept instance, and waits until it is healthy.
func (r *run) restartKept(ctx context.Context, rep *replica) error {
	rep.paused, rep.startsUnchecked = true, false
	if err := uninterrupted(ctx, func(ctx context.Context) error { return r.instances.Stop(ctx, rep.Current.Name, rep.Current.VM) }); err != nil {
		return err
	}
	now, err := starterOf(r).startCurrent(ctx, rep.next.App, rep)
	if err == nil {
		rep.resume(now)
	}
	return err
}

// stopUnlessRunningOn is stopAll for an update that can't touch data, in which the Apps that keep running need not hold back their clients.
func stopUnlessRunningOn(r *run, ctx context.Context) error {
	if r.keepsRunning {
		return nil
	}
	return stopAll(r, ctx)
}

// settleAll runs the remaining steps of the new instances, which monitor them for the settle time.
func settleAll(r *run, ctx context.Context) error {
	if err := r.forEachReplica(ctx, len(r.replicas), plan.Replace, r.takeForward); err != nil {
		return err
	}
	return r.forEachReplica(ctx, len(r.replicas), plan.Create, r.takeForward)
}

// stopKept stops the kept instances during a rollback, before the data is restored. It ignores errors, because restoreVolumes stops any instance
// that still runs and reports the failure. restoreVolumes alone would be slower, because it stops one instance at a time.
func stopKept(b *rollback, ctx context.Context) error {
	for _, rep := range b.replicas {
		tookRestorePoint := b.group.joint.mayHaveJournal
		if b.keepsRunning && tookRestorePoint && rep.Current != nil {
			rep.paused = true // restart it, because it may have cached data that the rollback discards
		}
		if rep.paused {
			_ = b.instances.Stop(ctx, rep.Current.Name, rep.Current.VM)
		}
	}
	return nil
}
