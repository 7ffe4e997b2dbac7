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

// This file has the stages of the strategies recreate and withoutData that act on instances. See also ports_closed.go.

// createAll creates the new instances while the old ones still serve.
func createAll(r *run, ctx context.Context) error {
	g := r.group
	first := g.newcomers()[0]
	g.pending = inventory.GroupTag(first.run.id, first.rep.Instance, first.rep.Generation)
	for _, rep := range r.replicas {
		rep.point = g.Point
		if rep.Action == plan.Create && !g.Creates { // there is something to return to
			rep.Steps.Forward = append(slices.Clip(rep.Steps.Forward), plan.Settle)
			rep.todo = rep.Steps.All()
		}
	}
	err := r.each(ctx, createParallel, plan.Replace, func(ctx context.Context, rep *replica) error { return r.takeBefore(ctx, rep, plan.WithdrawOld) })
	if err != nil {
		return err
	}
	return r.each(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error { return r.takeBefore(ctx, rep, plan.StartInstance) })
}

// stopAll stops all instances of an App, also those that stay. Its upstreams and the snapshots go on as soon as the program of a single instance
// has ended.
func stopAll(r *run, ctx context.Context) error {
	if len(r.replicas) == 1 && (len(r.turn.Upstreams) > 0 || r.group.early != nil) {
		r.replicas[0].onExit = func() {
			r.turn.RecordReady()
			r.group.early.noteExit(ctx, r)
		}
	}

	if err := r.stopInstances(ctx); err != nil {
		return err
	}
	r.group.early.noteExit(ctx, r)
	return nil
}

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
	return r.each(ctx, createParallel, plan.Replace, through(r, plan.StopOld))
}

func suspendAll(r *run, ctx context.Context) error {
	if err := closeKeptPorts(r, ctx); err != nil {
		return err
	}
	return r.each(ctx, 1, plan.Replace, through(r, plan.SuspendOld))
}

// renameAll takes the last steps before the start, so that no App waits for those of its upstreams.
func renameAll(r *run, ctx context.Context) error {
	return r.each(ctx, 1, plan.Replace, through(r, plan.RenameNew))
}

func noteHandover(r *run, _ context.Context) error {
	for _, rep := range r.replicas {
		r.noteHandover(rep, r.group.began)
	}
	return nil
}

// startAll starts the instances of an App, each behind its health gate.
func startAll(r *run, ctx context.Context) error {
	r.group.started.Store(true)
	for _, rep := range r.replicas {
		if rep.paused && (rep.Action == plan.Leave || rep.Action == plan.Update) {
			now, err := r.restart(ctx, rep.next.App, rep)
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
	return r.startNew(ctx)
}

// startNew starts the new instances, and waits for their gates. Whatever waits for one of them goes on at its first passing check.
func (r *run) startNew(ctx context.Context) error {
	gates, ctx := errgroup.WithContext(ctx)
	starting := make(chan struct{}, max(r.want.Rollout.Parallel(r.want.Replicas, len(r.replicas)), 1))
	var unproven sync.WaitGroup
	for _, rep := range r.replicas {
		if !rep.Creates() {
			continue
		}
		starting <- struct{}{}
		unproven.Add(1)
		passed := sync.OnceFunc(func() { <-starting; unproven.Done() })
		rep.next.OnPass = func() { r.gate().RecordPass(&rep.next); passed() }
		context.AfterFunc(ctx, passed) // after a failure, when no further instance can start
		rep.deadline, rep.next.Urgent = r.Clock.Now().Add(r.want.Rollout.HealthyDeadline), true
		gates.Go(func() error {
			err := through(r, plan.GetHealthy)(ctx, rep)
			if err == nil {
				passed() // it may have had no gate left
			}
			return err
		})
	}
	if unproven.Wait(); ctx.Err() == nil {
		r.turn.RecordReady()
	}
	return gates.Wait()
}

// promoteAll checks each instance once more, now that all gates have passed, and promotes the new ones.
func promoteAll(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if err := r.checkKept(ctx, rep); err != nil {
			return &stepError{kind: ErrGate, instance: rep.Current.Name, doing: "bring " + rep.Current.Name + " back into service", err: err}
		}
	}
	for _, rep := range r.replicas {
		s, policy := rep.restarted, r.want.Rollout
		if s == nil || r.checker.Check(ctx, s) == nil {
			continue
		}
		// An instance that stays has stumbled since its first check, so it must pass a whole gate.
		s.Restarted()
		if _, err := r.checker.Await(ctx, s, policy.MinHealthyTime, policy.HealthyDeadline, r.Clock.Now().Add(policy.HealthyDeadline)); err != nil {
			return &stepError{kind: ErrGate, instance: s.Name, doing: "bring " + s.Name + " back into service", err: err}
		}
	}
	if err := awaitKeptPages(r, ctx); err != nil {
		return err
	}
	if err := r.each(ctx, createParallel, plan.Replace, through(r, plan.Promote)); err != nil {
		return err
	}
	return r.each(ctx, createParallel, plan.Create, through(r, plan.Promote))
}

// checkKept restarts an instance that has kept running if it fails its check. Its program may not connect again to a service that has stopped.
func (r *run) checkKept(ctx context.Context, rep *replica) error {
	stays := rep.Action == plan.Leave || rep.Action == plan.Update
	if !r.want.KeepsRunning || !r.group.journaled || !stays || r.want.Ended {
		return nil
	}
	if r.checker.Check(ctx, r.subject(rep.next.App, rep.Current)) == nil {
		return nil
	}
	return r.restartKept(ctx, rep)
}

func (r *run) restartKept(ctx context.Context, rep *replica) error {
	rep.paused = true
	if err := uninterrupted(ctx, func(ctx context.Context) error { return r.instances.Stop(ctx, rep.Current.Name, rep.Current.VM) }); err != nil {
		return err
	}
	now, err := r.restart(ctx, rep.next.App, rep)
	if err == nil {
		rep.resume(now)
	}
	return err
}

// ifStopping leaves out the Apps that keep running.
func ifStopping[App member](do func(App, context.Context) error) func(App, context.Context) error {
	return func(a App, ctx context.Context) error {
		if a.app().want.KeepsRunning {
			return nil
		}
		return do(a, ctx)
	}
}

// settleAll monitors the new instances.
func settleAll(r *run, ctx context.Context) error {
	if err := r.each(ctx, len(r.replicas), plan.Replace, r.takeForward); err != nil {
		return err
	}
	return r.each(ctx, len(r.replicas), plan.Create, r.takeForward)
}

// stopAgain stops the instances that stay. restorePoint would stop one after the other, and reports what fails here.
func stopAgain(b *rollback, ctx context.Context) error {
	for _, rep := range b.replicas {
		if b.want.KeepsRunning && b.group.journaled && rep.Current != nil {
			rep.paused = true // it may remember data that the rollback discards
		}
		if rep.paused {
			_ = b.instances.Stop(ctx, rep.Current.Name, rep.Current.VM)
		}
	}
	return nil
}
