package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/upgrade"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the stages of the procedure convertPrimary, and the end of an upgrade that was interrupted.

// writerUpgrade is a major upgrade under way.
type writerUpgrade struct {
	*upgrade.Upgrade
	writer *replica
}

func beginUpgrade(r *run, ctx context.Context) error {
	u, err := r.openUpgrade(ctx)
	if err != nil {
		failure := r.explain(ctx, &stepError{kind: inventory.ErrRefused, doing: "begin the major upgrade", err: err})
		failure.Now = r.unchangedFailure(nil, "", err).Now
		if r.group.hasUndoneUpgrade {
			failure.Now = []string{"An interrupted major upgrade was rolled back. The old version runs with all its data."}
		}
		return failure
	}
	rep := r.replica(u.Writer.Task.Replica.Key)
	rep.want = u.Writer.Want
	rep.next.App = u.Writer.App
	rep.volumes = u.Writer.Volumes
	maps.Copy(rep.actions, u.Steps(writerRollout{r, rep}))
	r.group.upgrade = &writerUpgrade{u, rep}
	return nil
}

func (r *run) openUpgrade(ctx context.Context) (*upgrade.Upgrade, error) {
	if err := upgrade.Supported(r.plan, r.members); err != nil {
		return nil, err
	}
	if r.image.IsOCI && !container.AllowsLowLevel(r.site) {
		return nil, errors.New("the upgrade needs a clean shutdown, but in this project Incus kills containers one second after asking them to stop: " +
			"set restricted.containers.lowlevel = allow on the project")
	}
	return r.upgrades().Begin(ctx)
}

func upgradeWriter(r *run, ctx context.Context) error {
	return r.takeForward(ctx, r.group.upgrade.writer)
}

// commitUpgrade lets clients write to the new version, and plans the rest.
func commitUpgrade(r *run, ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	writer := r.group.upgrade.writer
	r.group.upgrade = nil
	err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.takeCommit(ctx, writer) })
	if err == nil {
		err = r.planAgain(ctx)
	}
	if err != nil {
		return r.partwayFailure("finish the major upgrade", writer.next.Name, err)
	}
	return resolveUpgrade(r, ctx)
}

// undoUpgrade undoes a major upgrade that has failed before clients could connect to the new version. It ends the rollback.
func undoUpgrade(b *groupRollback, ctx context.Context) error {
	u, failure := b.upgrade, b.reason
	rep := u.writer
	failure.UsualAdvice = fixAndApply
	err := retry.WhileTemporary(ctx, b.Clock, func() error {
		if err := b.instances.Await(ctx, rep.next.Name, rep.requested.creation); err != nil {
			return err
		}
		rep.requested.creation = nil
		rep.reached = untouched
		rep.Current = rep.planned.Current
		return u.RollBack(ctx)
	})
	now := "The old version still runs with all its data. There was no downtime."
	switch {
	case err != nil:
		failure.Kind = ErrRollbackFailed
		failure.Now = append(failure.Now, fmt.Sprintf("The rollback is incomplete: %s.", err), "The old data is unchanged. The next apply continues from here.")
		return failure
	case !rep.stopped.IsZero():
		b.recordDowntime(rep.Replica.Key, b.Clock.Now().Sub(rep.stopped))
		now = "The old version runs again with all its data."
	}
	failure.Kind = errors.Join(ErrRolledBack, failure.Kind)
	failure.Now = append(failure.Now, now)
	return failure
}

// upgrades returns the App for package upgrade; nil if its type has no major upgrades.
func (r *run) upgrades() *upgrade.App {
	upgrader, ok := r.kind.(renderer.Upgrader)
	if !ok {
		return nil
	}
	restart := func(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
		now, _, err := starterOf(r).startOldVersion(ctx, i)
		return now, err
	}
	return &upgrade.App{Cluster: r.members, Upgrader: upgrader, Incus: r.Incus, Site: r.site, RestorePoints: r.pointStore(), Restart: restart}
}

// resolveUpgrade finishes or rolls back an unfinished major upgrade. That changes the App, so the rollout continues with a new plan.
func resolveUpgrade(r *run, ctx context.Context) error {
	a := r.upgrades()
	if a == nil || !r.seen.Upgrading() {
		return nil
	}
	doing := "delete the instances of the old major version"
	if r.seen.Upgraded() == nil {
		doing = "roll back an interrupted major upgrade"
		r.group.hasUndoneUpgrade = true
	}
	err := a.Resolve(ctx)
	if err == nil {
		err = r.planAgain(ctx)
	}
	if err == nil && r.plan.Strategy == plan.Refused {
		err = fmt.Errorf("%w: %s", inventory.ErrRefused, r.plan.Reason)
	}
	if err != nil {
		return r.partwayFailure(doing, "", err)
	}
	return nil
}

// planAgain reads the App again, and continues the run with a plan for the rest. New instances keep the generations and nodes of the previous plan.
func (r *run) planAgain(ctx context.Context) error {
	want, nodes := r.want, map[string]string{}
	want.Prior.Generations = map[string]int{}
	maps.Copy(want.Prior.Generations, r.want.Prior.Generations)
	for _, rep := range r.replicas {
		nodes[rep.Replica.Key] = rep.node
		if rep.Action == plan.Replace {
			want.Prior.Generations[rep.Replica.Key] = rep.Generation - 1
		}
	}

	seen, err := r.engine.Observe(ctx, r.appName, r.seen)
	if err != nil {
		return err
	}
	rest, err := plan.Of(r.kind, want, seen)
	if err != nil {
		return err
	}

	r.want = want
	r.seen = seen
	r.plan = rest
	r.router.SetObservedApp(seen)
	r.members = r.newMembers()
	r.addReplicas(nodes)
	return nil
}

// acceptClients reconfigures the new instance to accept clients. After an interruption, the next apply does this as an in-place update.
func (u *inPlaceUpdate) acceptClients(ctx context.Context) error {
	key := u.rep.Replica.Key
	if err := u.router.Point(ctx, u.rep.next.Seen); err != nil { // the endpoint may still point to a standby
		return err
	}
	if err := u.reload(ctx, u.want.AppOf(key), u.plan.Rendered[key]); err != nil {
		return err
	}
	downtime := u.Clock.Now().Sub(u.rep.stopped)
	u.recordDowntime(key, downtime)
	u.log(ctx, "clients can connect after a downtime of "+retry.Seconds(downtime), app.StepLogFields())
	return u.configure(ctx, u.plan.Rendered[key], u.want.App.Version)
}

func (r *run) finishUpgrade(ctx context.Context) error {
	a := r.upgrades()
	if a == nil {
		return nil
	}
	check := func(ctx context.Context, key, instance string) error {
		return r.checker.Check(ctx, &health.Monitored{Name: instance, App: r.want.AppOf(key)})
	}
	if err := a.Finish(ctx, check); err != nil {
		return r.partwayFailure("finish the major upgrade", "", err)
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
	post := w.rep.creation.post()
	if idle {
		w.run.containers.ConfigureIdle(w.rep.want.Spec, post.Config)
	}
	return post
}
