package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/upgrade"
)

// upgradeMajor finishes or rolls back an interrupted major upgrade, and then runs a planned one. Each changes the App, so the rest of the rollout
// continues with a new plan.
func upgradeMajor(r *run, ctx context.Context) (err error) {
	defer func() { r.group.runs[0] = r }()
	undone := r.seen.Upgrading() && r.seen.Upgraded() == nil
	if r, err = r.resolveUpgrade(ctx); err != nil || r.plan.Strategy != plan.MajorUpgrade {
		return err
	}
	u, err := r.beginUpgrade(ctx)
	if err != nil {
		failure := r.explain(ctx, &stepError{kind: inventory.ErrRefused, doing: "begin the major upgrade", err: err})
		failure.Now = r.unchanged(nil, "", err).Now
		if undone {
			failure.Now = []string{"An interrupted major upgrade was rolled back. The old version runs with all its data."}
		}
		return failure
	}
	rep := r.replica(u.Writer.Task.Replica.Key)
	rep.want = u.Writer.Want
	rep.next.App = u.Writer.App
	rep.volumes = u.Writer.Volumes
	rep.upgradeSteps = u.Steps(writerRollout{r, rep})
	if err := r.takeForward(ctx, rep); err != nil {
		return r.rollBackUpgrade(ctx, rep, u, err)
	}
	// Clients can write to the new version from here on.
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	if err = retry.WhileTemporary(ctx, r.Clock, func() error { return r.takeCommit(ctx, rep) }); err == nil {
		r, err = r.planAgain(ctx)
	}
	if err != nil {
		return r.stopped("finish the major upgrade", rep.next.Name, err)
	}
	r, err = r.resolveUpgrade(ctx)
	return err
}

// upgrades returns the App for package upgrade; nil if its type has no major upgrades.
func (r *run) upgrades() *upgrade.App {
	upgrader, ok := r.kind.(renderer.Upgrader)
	if !ok {
		return nil
	}
	restart := func(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
		now, _, err := r.resume(ctx, i)
		return now, err
	}
	return &upgrade.App{Cluster: r.members, Upgrader: upgrader, Incus: r.Incus, Site: r.site, Points: r.points(), Restart: restart}
}

func (r *run) beginUpgrade(ctx context.Context) (*upgrade.Upgrade, error) {
	if err := upgrade.Supported(r.plan, r.members); err != nil {
		return nil, err
	}
	if r.image.Container && !container.AllowsLowLevel(r.site) {
		return nil, errors.New("the upgrade needs a clean shutdown, but in this project Incus kills containers one second after asking them to stop: " +
			"set restricted.containers.lowlevel = allow on the project")
	}
	return r.upgrades().Begin(ctx)
}

// resolveUpgrade handles an unfinished upgrade, and returns the run that continues. It returns r if there is none, or after an error.
func (r *run) resolveUpgrade(ctx context.Context) (*run, error) {
	a := r.upgrades()
	if a == nil || !r.seen.Upgrading() {
		return r, nil
	}
	doing, next := "roll back an interrupted major upgrade", r
	if r.seen.Upgraded() != nil {
		doing = "delete the instances of the old major version"
	}
	err := a.Resolve(ctx)
	if err == nil {
		next, err = r.planAgain(ctx)
	}
	if err == nil && next.plan.Strategy == plan.Refused {
		err = fmt.Errorf("%w: %s", inventory.ErrRefused, next.plan.Reason)
	}
	if err != nil {
		return next, r.stopped(doing, "", err)
	}
	return next, nil
}

// planAgain reads the App again, and returns a run for the rest. New instances keep the generations and nodes of the previous plan. After an
// error, it returns r.
func (r *run) planAgain(ctx context.Context) (*run, error) {
	next, nodes := *r, map[string]string{}
	next.want.Prior.Generations = map[string]int{}
	maps.Copy(next.want.Prior.Generations, r.want.Prior.Generations)
	for _, rep := range r.replicas {
		nodes[rep.Replica.Key] = rep.node
		if rep.Action == plan.Replace {
			next.want.Prior.Generations[rep.Replica.Key] = rep.Generation - 1
		}
	}
	var err error
	next.seen, err = r.Observe(ctx, r.name, r.seen)
	if err == nil {
		next.plan, err = plan.Of(r.kind, next.want, next.seen)
	}
	if err != nil {
		return r, err
	}
	r.router.Observed(next.seen)
	next.members = next.newMembers()
	next.addReplicas(nodes)
	return &next, nil
}

// rollBackUpgrade undoes a major upgrade that failed before clients could connect to the new version.
func (r *run) rollBackUpgrade(ctx context.Context, rep *replica, u *upgrade.Upgrade, cause error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	failure := r.explain(ctx, cause)
	if lost := r.lostLock(ctx); lost != nil {
		return r.lost(failure, errors.Join(lost, cause))
	}
	r.log(ctx, fmt.Sprintf("roll back: could not %s: %s", failure.Doing, failure.Cause), nil)
	failure.Advice = fixAndApply
	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		if err := r.instances.Await(ctx, rep.next.Name, rep.requested.creation); err != nil {
			return err
		}
		rep.requested.creation = nil
		rep.stage = untouched
		rep.Current = rep.planned.Current
		return u.Back(ctx)
	})
	now := "The old version still runs with all its data. There was no downtime."
	switch {
	case err != nil:
		failure.Kind = ErrRollbackFailed
		failure.Now = append(failure.Now, fmt.Sprintf("The rollback is incomplete: %s.", err), "The old data is unchanged. The next apply continues from here.")
		return failure
	case !rep.stopped.IsZero():
		r.noteDowntime(rep.Replica.Key, r.Clock.Now().Sub(rep.stopped))
		now = "The old version runs again with all its data."
	}
	failure.Kind, failure.Now = errors.Join(ErrRolledBack, failure.Kind), append(failure.Now, now)
	return failure
}

// acceptClients reconfigures the new instance to accept clients. After an interruption, the next apply does this as an in-place update.
func (r *run) acceptClients(ctx context.Context, rep *replica) error {
	key := rep.Replica.Key
	if err := r.router.Point(ctx, rep.next.Seen); err != nil { // the endpoint may still point to a standby
		return err
	}
	if err := r.reload(ctx, rep, r.want.AppOf(key), r.plan.Rendered[key]); err != nil {
		return err
	}
	downtime := r.Clock.Now().Sub(rep.stopped)
	r.noteDowntime(key, downtime)
	r.log(ctx, "clients can connect after a downtime of "+retry.Seconds(downtime), nil)
	return r.configure(ctx, rep, r.plan.Rendered[key])
}

func (r *run) finishUpgrade(ctx context.Context) error {
	a := r.upgrades()
	if a == nil {
		return nil
	}
	check := func(ctx context.Context, key, instance string) error {
		return r.checker.Check(ctx, &health.Subject{Name: instance, App: r.want.AppOf(key)})
	}
	if err := a.Finish(ctx, check); err != nil {
		return r.stopped("finish the major upgrade", "", err)
	}
	return nil
}

// writerRollout implements upgrade.Rollout.
type writerRollout struct {
	run *run
	rep *replica
}

func (w writerRollout) Stopping() { w.rep.stopping(w.run.Clock.Now()) }

func (w writerRollout) Post(idle bool) incus.InstancesPost {
	post := w.run.post(w.rep)
	if idle {
		w.run.containers.Idle(w.rep.want.Spec, post.Config)
	}
	return post
}
