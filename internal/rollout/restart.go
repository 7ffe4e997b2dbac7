package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file restarts a deployed App on the user's request, outside any apply. A restart is a run whose plan changes nothing, so that it can drain,
// stop and check instances with the same code as an update.
//
// rep.Current is a replica's instance, and rep.Instance its name. A cluster is an App whose instances replicate data, such as
// PostgreSQL; r.members is nil for any other App. The function unchanged builds the error for a failure before any change.

// RestartResult is the result of Restart.
type RestartResult struct {
	Instances []string // the instances that are healthy again, in the order in which they were restarted
	Warnings  app.Warnings
}

// Restart restarts the instances of an App one at a time, and waits until each is healthy. The leader of a cluster is restarted last, after it has
// transferred its role to another member. want must describe the deployed configuration, but needs no secrets. Errors are of type *Failure.
func (e *Engine) Restart(ctx context.Context, want plan.Request) (result RestartResult, err error) {
	const doing = "restart it"
	err = e.withDeployed(ctx, want, doing, checkRestartable, func(ctx context.Context, r *run) error {
		defer func() { result.Warnings = r.warnings }()

		order, err := r.restartOrder(ctx)
		if err != nil {
			return unchanged(nil, r.appName, doing, err)
		}
		for _, name := range r.seen.Unreachable() {
			r.addWarnings(NotRestarted(name))
		}

		for _, rep := range order {
			if err := r.restartReplica(ctx, rep); err != nil {
				return r.restartFailure(ctx, rep, err, result.Instances)
			}
			result.Instances = append(result.Instances, rep.Instance)
		}
		return nil
	})
	return result, err
}

// NotRestarted returns the warning that an instance was skipped because its node is offline.
func NotRestarted(instance string) app.Warning {
	return app.Warningf("Not restarted", "the node of %s is offline.", instance)
}

// withDeployed locks a deployed App, and calls do with a run whose plan changes nothing. doing names the task in error messages, such as "restart
// it".
func (e *Engine) withDeployed(ctx context.Context, want plan.Request, doing string, check func(inventory.App) error,
	do func(context.Context, *run) error,
) error {
	name := want.App.Name
	locked, ctx, release, err := e.lock(ctx, name)
	if err != nil {
		return err
	}
	defer release(false) // false: the App still exists

	seen, err := locked.Observe(ctx, name, inventory.App{})
	if err == nil {
		err = check(seen)
	}
	if err != nil {
		return unchanged(nil, name, doing, err)
	}

	r, err := locked.newIdleRun(ctx, want, seen)
	if err != nil {
		return unchanged(nil, name, doing, err)
	}
	defer r.router.Close()
	return do(ctx, r)
}

// checkPromotable is checkRestartable for a forced promotion. It accepts an interrupted apply, because no apply can finish that without a leader.
func checkPromotable(seen inventory.App) error {
	if seen.First() != nil && !seen.Halted() && !seen.Unfinished() {
		return nil
	}
	return checkRestartable(seen)
}

// checkRestartable returns an error if the App's instances can't be read, or are in a state from which only an apply may start them.
func checkRestartable(seen inventory.App) error {
	switch {
	case seen.First() == nil && len(seen.Hidden) > 0: // no active instance is visible, but some may be on offline nodes
		return seen.HiddenError()
	case seen.Halted():
		return errors.New("running = false has stopped it. Remove that line, and apply")
	case seen.WasInterrupted(), seen.Unfinished():
		return errors.New("an apply was interrupted. Apply again first")
	}
	return nil
}

// newIdleRun returns a run whose plan changes nothing. If the App's type needs secrets, it reads them from the first instance.
func (e *Engine) newIdleRun(ctx context.Context, want plan.Request, seen inventory.App) (*run, error) {
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, err
	}

	p := plan.Unchanged(seen)
	p.Class, _ = plan.ClassOf(kind, want.App)
	want.Prior = plan.Prior{App: seen, Generations: map[string]int{}}
	for _, t := range p.Tasks {
		want.Prior.Generations[t.Replica.Key] = t.Generation
	}

	if reader, has := kind.(renderer.SecretReader); has {
		want.App.Secrets, err = reader.ReadSecrets(ctx, e.Instances(), want.App, seen.First().Name)
		if err != nil {
			return nil, err
		}
	}

	r, err := e.newRun(ctx, want, kind, p, seen)
	if err != nil {
		return nil, err
	}
	newGroup([]plan.Request{want}).add(r)
	r.addReplicas(nil) // nil: no new instance needs a node
	// Unlike in an update, a restarted member keeps its data, so give it time to write that data to disk.
	if r.members != nil {
		r.instances.StopTimeout = cmp.Or(r.instances.StopTimeout, retry.CleanStopTimeout)
	}
	return r, nil
}

// hasPeers reports whether the App is a cluster with more than one member, counting those on offline nodes.
func (r *run) hasPeers() bool {
	return r.members != nil && len(r.seen.Instances())+len(r.seen.Hidden) > 1
}

// restartOrder returns the replicas in the order in which to restart them. Stopped and unhealthy replicas come first, because they have to serve
// while the others restart. In a cluster, the leader comes last. It returns an error if a cluster can't be restarted safely.
func (r *run) restartOrder(ctx context.Context) ([]*replica, error) {
	var stopped, running []string
	for _, rep := range r.replicas {
		if rep.Current.Running() {
			running = append(running, rep.Replica.Key)
		} else {
			stopped = append(stopped, rep.Replica.Key)
		}
	}

	_, canInspect := r.kind.(renderer.Inspector)
	switch offline := r.seen.Unreachable(); {
	case r.members != nil && !canInspect: // Kubernetes is the only kind of cluster whose health the provider can't inspect
		return nil, errors.New("a Kubernetes node has to be drained first. For each node, run `kubectl drain`, `incus restart` and `kubectl uncordon`")
	case !r.hasPeers():
		running = r.unhealthyFirst(ctx, running)
	case len(offline) > 0:
		return nil, fmt.Errorf("%w: the cluster already lacks %s. Bring its node back first", inventory.ErrOffline, inventory.Joined(offline))
	case len(stopped) > 1, len(stopped) == 1 && r.replica(stopped[0]).Current.Config[app.KeyRestarting] == "":
		// Only an apply knows how to start a cluster that has lost its quorum. A restart that was killed has left the quorum intact.
		return nil, fmt.Errorf("its member %s is stopped. Apply first", r.replica(stopped[0]).Instance)
	default:
		var err error
		if running, err = r.members.LeaderLast(ctx, running); err != nil {
			return nil, err
		}
	}

	var order []*replica
	for _, key := range slices.Concat(stopped, running) {
		order = append(order, r.replica(key))
	}
	return order, nil
}

// unhealthyFirst checks each replica once, and returns keys with the unhealthy replicas moved to the front.
func (r *run) unhealthyFirst(ctx context.Context, keys []string) []string {
	if len(keys) < 2 {
		return keys
	}

	var unhealthy, healthy []string
	for _, key := range keys {
		target := r.newCheckTarget(r.want.AppOf(key), r.replica(key).Current)
		if r.checker.Check(ctx, target) != nil {
			unhealthy = append(unhealthy, key)
		} else {
			healthy = append(healthy, key)
		}
	}
	return append(unhealthy, healthy...)
}

// restartReplica stops and starts one replica. It returns the instance to service even after a failure or a cancellation, because the next plan
// would otherwise have to repair its ports and endpoints.
func (r *run) restartReplica(ctx context.Context, rep *replica) error {
	if err := context.Cause(ctx); err != nil {
		return retry.ExplainCancel(err)
	}
	if r.hasPeers() && rep.Current.Running() {
		if err := r.releaseFromCluster(ctx, rep); err != nil {
			return err
		}
	}

	err := r.markRestarting(ctx, rep, "true")
	if err == nil {
		err = r.stopForRestart(ctx, rep)
	}
	if err == nil {
		r.log(ctx, "start "+rep.Instance+" and check its health", app.StepLogFields())
		var now *inventory.Instance
		now, err = r.startCurrent(ctx, r.want.AppOf(rep.Replica.Key), rep)
		rep.Current = cmp.Or(now, rep.Current)
	}

	wasCancelled := ctx.Err() != nil
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	if wasCancelled && rep.requested.stop { // the cancellation may have left the instance stopped
		err = errors.Join(err, r.instances.Start(ctx, rep.Instance))
	}
	if returnErr := r.returnToService(ctx, rep); returnErr != nil {
		return errors.Join(err, returnErr)
	}
	return errors.Join(err, r.markRestarting(ctx, rep, ""))
}

// markRestarting sets app.KeyRestarting, by which the monitor, a plan and the next restart recognize a restart that was killed.
func (r *run) markRestarting(ctx context.Context, rep *replica, value string) error {
	return retry.WhileTemporary(ctx, r.Clock, func() error {
		return r.instances.Tag(ctx, rep.Instance, rep.Current.Description, map[string]string{app.KeyRestarting: value})
	})
}

// releaseFromCluster waits until the cluster can tolerate the loss of a member. If that member is the leader, it then transfers the role to another
// member.
func (r *run) releaseFromCluster(ctx context.Context, rep *replica) error {
	if err := r.members.Tolerates(ctx, rep.Replica.Key, rep.Instance, renderer.StepRestart); err != nil {
		return err
	}

	leader, _, err := r.members.Leader(ctx)
	if err != nil || leader.Instance != rep.Instance {
		return err
	}
	r.log(ctx, "switch over from "+rep.Instance, app.StepLogFields())
	return r.members.HandOver(ctx, rep.Replica.Key, rep.Instance)
}

// stopForRestart moves traffic away from a replica's instance, and stops the instance.
func (r *run) stopForRestart(ctx context.Context, rep *replica) error {
	if !rep.Current.Running() {
		return nil
	}

	if r.another(rep) == nil { // no other replica can take its clients
		r.makeClientsWait(ctx, rep.Current)
	} else {
		r.log(ctx, "drain "+rep.Instance, app.StepLogFields())
		if err := r.routeAway(ctx, rep); err != nil {
			return retry.ExplainCancel(err)
		}
	}

	r.log(ctx, "stop "+rep.Instance, app.StepLogFields())
	rep.requested.stop = true
	return r.stopOld(ctx, rep)
}

// returnToService undoes stopForRestart for the endpoint, the published ports and the dependent Apps. It does nothing more if the instance is not
// running.
func (r *run) returnToService(ctx context.Context, rep *replica) error {
	r.router.ResetOverrides(rep.Instance) // dependent Apps may use the instance again
	current, err := r.reader().Instance(ctx, r.appName, rep.Instance)
	if err != nil || current == nil || !current.Running() {
		return err
	}

	if len(current.Addresses()) == 0 { // a cancelled restart has not waited for an address
		target := r.newCheckTarget(r.want.App, current)
		if err := r.checker.AwaitAddress(ctx, target, r.Clock.Now().Add(retry.ReloadTimeout)); err != nil {
			return err
		}
		current = target.Seen
	}

	// A floating address moves between the App's instances by their priority. The drain has lowered this instance's priority, and Promote raises it
	// again for the instance in Green.
	if r.want.App.Floating != nil {
		handover := renderer.Handover{
			App: r.want.App, Generation: current.Tags.Generation, Green: renderer.Target{Instance: current.Name}, Machine: r.instances,
		}
		if err := r.kind.Promote(ctx, handover); err != nil {
			return err
		}
	}

	// Redirect switches only what still points at the instance as it was before the restart (rep.planned.Current). An endpoint that has moved to
	// another replica stays there, because this one may not be healthy.
	err = errors.Join(r.router.Redirect(ctx, rep.planned.Current, current), r.router.OpenPorts(ctx), r.router.Confirm(ctx))
	r.router.Announce(ctx) // give dependent Apps the instance's address
	return err
}

// restartFailure describes the failed restart of a replica. done lists the instances that were restarted successfully before it.
func (r *run) restartFailure(ctx context.Context, rep *replica, cause error, done []string) *Failure {
	f := &Failure{Kind: cause, App: r.appName, Instance: rep.Instance, Doing: "restart " + rep.Instance, Cause: cause}
	if len(done) > 0 {
		f.Now = append(f.Now, "Restarted: "+inventory.Joined(done)+".")
	}
	if rep.restarted == nil && !rep.requested.stop { // neither a start nor a stop was attempted
		f.Now = append(f.Now, rep.Instance+" was not stopped.")
		return f
	}

	wasCancelled := ctx.Err() != nil
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	switch now, err := r.reader().Instance(ctx, r.appName, rep.Instance); {
	case err != nil || now == nil:
	case !now.Running():
		f.Now = append(f.Now, rep.Instance+" is stopped.")
	case wasCancelled:
		f.Now = append(f.Now, rep.Instance+" was started again, but its health was not checked.")
	default:
		f.Now = append(f.Now, rep.Instance+" runs, but is not healthy.")
	}

	if !wasCancelled {
		f.Output = r.outputOf(ctx, rep.Instance, cause)
		f.Advice = "Fix the cause, and restart it again. " + r.engine.logAdvice(rep.Instance)
	}
	return f
}
