package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// RestartResult is the result of Restart.
type RestartResult struct {
	Instances []string // the instances that are healthy again, in the order in which they were restarted
	Warnings  app.Warnings
}

// Restart restarts the instances of an App one at a time, and waits until each is healthy. The leader of a cluster is restarted last, after it has
// transferred its role to another member. want must describe the deployed configuration, but needs no secrets. names may be nil; see Hooks.Names.
// Errors are of type *Failure.
func (e *Engine) Restart(ctx context.Context, want plan.Request, names traffic.Names) (result RestartResult, err error) {
	const doing = "restart it"
	err = withDeployed(ctx, e, want, names, doing, checkRestartable, func(ctx context.Context, d deployed) error {
		defer func() { result.Warnings = d.warnings }()

		order, err := d.restartOrder(ctx)
		if err != nil {
			return unchanged(nil, d.appName, doing, err)
		}
		for _, name := range d.seen.Unreachable() {
			d.addWarnings(NotRestarted(name))
		}

		for _, rep := range order {
			if err := d.restartReplica(ctx, rep); err != nil {
				return d.restartFailure(ctx, rep, err, result.Instances)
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

// restartOrder returns the replicas in the order in which to restart them. Stopped and unhealthy replicas come first, because they have to serve
// while the others restart. In a cluster, the leader comes last. It returns an error if a cluster can't be restarted safely.
func (d deployed) restartOrder(ctx context.Context) ([]*replica, error) {
	var stopped, running []string
	for _, rep := range d.replicas {
		if rep.Current.Running() {
			running = append(running, rep.Replica.Key)
		} else {
			stopped = append(stopped, rep.Replica.Key)
		}
	}

	_, canInspect := d.kind.(renderer.Inspector)
	switch offline := d.seen.Unreachable(); {
	case d.members != nil && !canInspect: // Kubernetes is the only kind of cluster whose health the provider can't inspect
		return nil, errors.New("a Kubernetes node has to be drained first. For each node, run `kubectl drain`, `incus restart` and `kubectl uncordon`")
	case !d.hasPeers():
		running = d.unhealthyFirst(ctx, running)
	case len(offline) > 0:
		return nil, fmt.Errorf("%w: the cluster already lacks %s. Bring its node back first", inventory.ErrOffline, inventory.Joined(offline))
	case len(stopped) > 1, len(stopped) == 1 && d.replica(stopped[0]).Current.Config[app.KeyRestarting] == "":
		// Only an apply knows how to start a cluster that has lost its quorum. A restart that was killed has left the quorum intact.
		return nil, fmt.Errorf("its member %s is stopped. Apply first", d.replica(stopped[0]).Instance)
	default:
		var err error
		if running, err = d.members.LeaderLast(ctx, running); err != nil {
			return nil, err
		}
	}

	var order []*replica
	for _, key := range slices.Concat(stopped, running) {
		order = append(order, d.replica(key))
	}
	return order, nil
}

// unhealthyFirst checks each replica once, and returns keys with the unhealthy replicas moved to the front.
func (d deployed) unhealthyFirst(ctx context.Context, keys []string) []string {
	if len(keys) < 2 {
		return keys
	}

	var unhealthy, healthy []string
	for _, key := range keys {
		target := d.newCheckTarget(d.want.AppOf(key), d.replica(key).Current)
		if d.checker.Check(ctx, target) != nil {
			unhealthy = append(unhealthy, key)
		} else {
			healthy = append(healthy, key)
		}
	}
	return append(unhealthy, healthy...)
}

// restartReplica stops and starts one replica. It returns the instance to service even after a failure or a cancellation, because the next plan
// would otherwise have to repair its ports and endpoints.
func (d deployed) restartReplica(ctx context.Context, rep *replica) error {
	if err := context.Cause(ctx); err != nil {
		return retry.ExplainCancel(err)
	}
	if d.hasPeers() && rep.Current.Running() {
		if err := d.releaseFromCluster(ctx, rep); err != nil {
			return err
		}
	}

	err := d.markRestarting(ctx, rep, "true")
	if err == nil {
		err = d.stopForRestart(ctx, rep)
	}
	if err == nil {
		d.log(ctx, "start "+rep.Instance+" and check its health", app.StepLogFields())
		var now *inventory.Instance
		now, err = starterOf(d.run).startCurrent(ctx, d.want.AppOf(rep.Replica.Key), rep)
		rep.Current = cmp.Or(now, rep.Current)
	}

	wasCancelled := ctx.Err() != nil
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	if wasCancelled && rep.requested.stop { // the cancellation may have left the instance stopped
		err = errors.Join(err, d.instances.Start(ctx, rep.Instance))
	}
	if returnErr := d.returnToService(ctx, rep); returnErr != nil {
		return errors.Join(err, returnErr)
	}
	return errors.Join(err, d.markRestarting(ctx, rep, ""))
}

// markRestarting sets app.KeyRestarting, by which the monitor, a plan and the next restart recognize a restart that was killed.
func (d deployed) markRestarting(ctx context.Context, rep *replica, value string) error {
	return retry.WhileTemporary(ctx, d.Clock, func() error {
		return d.instances.Tag(ctx, rep.Instance, rep.Current.Description, map[string]string{app.KeyRestarting: value})
	})
}

// releaseFromCluster waits until the cluster can tolerate the loss of a member. If that member is the leader, it then transfers the role to another
// member.
func (d deployed) releaseFromCluster(ctx context.Context, rep *replica) error {
	if err := d.members.Tolerates(ctx, rep.Replica.Key, rep.Instance, renderer.StepRestart); err != nil {
		return err
	}

	leader, _, err := d.members.Leader(ctx)
	if err != nil || leader.Instance != rep.Instance {
		return err
	}
	d.log(ctx, "switch over from "+rep.Instance, app.StepLogFields())
	return d.members.HandOver(ctx, rep.Replica.Key, rep.Instance)
}

// stopForRestart moves traffic away from a replica's instance, and stops the instance.
func (d deployed) stopForRestart(ctx context.Context, rep *replica) error {
	if !rep.Current.Running() {
		return nil
	}

	if d.another(rep) == nil { // no other replica can take its clients
		holderOf(d.run).makeClientsWait(ctx, rep.Current)
	} else {
		d.log(ctx, "drain "+rep.Instance, app.StepLogFields())
		if err := rep.old.routeAway(ctx); err != nil {
			return retry.ExplainCancel(err)
		}
	}

	d.log(ctx, "stop "+rep.Instance, app.StepLogFields())
	rep.requested.stop = true
	return rep.old.stopOld(ctx)
}

// returnToService undoes stopForRestart for the endpoint, the published ports and the dependent Apps. It does nothing more if the instance is not
// running.
func (d deployed) returnToService(ctx context.Context, rep *replica) error {
	d.router.ResetOverrides(rep.Instance) // dependent Apps may use the instance again
	current, err := d.reader().Instance(ctx, d.appName, rep.Instance)
	if err != nil || current == nil || !current.Running() {
		return err
	}

	if len(current.Addresses()) == 0 { // a cancelled restart has not waited for an address
		target := d.newCheckTarget(d.want.App, current)
		if err := d.checker.AwaitAddress(ctx, target, d.Clock.Now().Add(retry.ReloadTimeout)); err != nil {
			return err
		}
		current = target.Seen
	}

	// A floating address moves between the App's instances by their priority. The drain has lowered this instance's priority, and Promote raises it
	// again for the instance in Green.
	if d.want.App.Floating != nil {
		handover := renderer.Handover{
			App: d.want.App, Generation: current.Tags.Generation, Green: renderer.Target{Instance: current.Name}, Machine: d.instances,
		}
		if err := d.kind.Promote(ctx, handover); err != nil {
			return err
		}
	}

	// Redirect switches only what still points at the instance as it was before the restart (rep.planned.Current). An endpoint that has moved to
	// another replica stays there, because this one may not be healthy.
	err = errors.Join(d.router.Redirect(ctx, rep.planned.Current, current), d.router.OpenPorts(ctx), d.router.Confirm(ctx))
	d.router.Announce(ctx) // give dependent Apps the instance's address
	return err
}

// restartFailure describes the failed restart of a replica. done lists the instances that were restarted successfully before it.
func (d deployed) restartFailure(ctx context.Context, rep *replica, cause error, done []string) *Failure {
	f := &Failure{Kind: cause, App: d.appName, Instance: rep.Instance, Doing: "restart " + rep.Instance, Cause: cause}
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
	switch now, err := d.reader().Instance(ctx, d.appName, rep.Instance); {
	case err != nil || now == nil:
	case !now.Running():
		f.Now = append(f.Now, rep.Instance+" is stopped.")
	case wasCancelled:
		f.Now = append(f.Now, rep.Instance+" was started again, but its health was not checked.")
	default:
		f.Now = append(f.Now, rep.Instance+" runs, but is not healthy.")
	}

	if !wasCancelled {
		f.Output = d.outputOf(ctx, rep.Instance, cause)
		f.Advice = "Fix the cause, and restart it again. " + LogAdvice(d.engine.Project(), rep.Instance)
	}
	return f
}
