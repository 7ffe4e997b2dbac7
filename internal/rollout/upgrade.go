package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// A major upgrade replaces the writer, the instance that accepts writes. The new instance gets an upgraded copy of the data, and rejects
// clients until it is promoted. A normal rollout then adds the standbys. Instances are tagged with an app.UpgradeRole, so that the next
// apply can detect an interrupted upgrade. That apply finishes the upgrade if the new instance was promoted, and otherwise rolls it back.

// upgrade runs a major upgrade, up to the deletion of the old instances.
func (r *run) upgrade(ctx context.Context) error {
	if r.plan.Strategy != plan.MajorUpgrade {
		return nil
	}
	rep, err := r.writerReplica(ctx)
	if err != nil {
		failure := withOutput(r.unchanged(inventory.ErrRefused, "begin the major upgrade", err))
		if r.upgradeUndone {
			failure.Now = []string{"An interrupted major upgrade was rolled back. The old version runs with all its data."}
		}
		return failure
	}
	if err := r.stepsBefore(plan.AcceptClients)(ctx, rep); err != nil {
		return r.rollBackUpgrade(ctx, rep, err)
	}
	rep.stage = settled
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	err = retry.WhileTemporary(ctx, r.Clock, func() error { return r.steps(ctx, rep) })
	if err == nil {
		err = r.replan(ctx)
	}
	if err != nil {
		return r.stopped("finish the major upgrade", rep.next.Name, err)
	}
	return r.resolveUpgrade(ctx)
}

// writerReplica returns the replica that accepts writes, and configures its new instance to reject clients.
func (r *run) writerReplica(ctx context.Context) (*replica, error) {
	if r.image.Container && !r.lowLevel {
		return nil, errors.New("the upgrade needs a clean shutdown, but in this project Incus kills containers one second after asking them to stop: set restricted.containers.lowlevel = allow on the project")
	}
	if r.plan.Class.Rolls() {
		if err := r.tolerates(ctx, r.replicas[0].Replica.Key, "", renderer.StepAdd); err != nil {
			return nil, err
		}
	}
	writer, err := r.checkUpgrade(ctx)
	if err != nil {
		return nil, err
	}
	rep := r.replicas[slices.IndexFunc(r.replicas, func(rep *replica) bool { return rep.Replica.Key == writer.Replica })]
	closed := r.want.DesiredState
	closed.App, closed.Overrides = r.kind.(renderer.Upgrader).WithoutClients(rep.next.App), nil
	rendered, err := plan.Render(r.kind, closed)
	if err != nil {
		return nil, err
	}
	rep.want, rep.next.App = rendered[writer.Replica], closed.App
	rep.want.Spec.Config[app.KeyUpgrade] = string(app.NewWriter)
	rep.volumes = r.volumes.Of(volume.Replica{Key: writer.Replica, Node: rep.node, Generation: rep.Generation, Current: rep.Current})
	return rep, nil
}

// stopStandbys stops and suspends all other replicas, so that none of them is promoted while the writer is stopped, even after a reboot.
func (r *run) stopStandbys(ctx context.Context, rep *replica) error {
	if err := r.checkStillWriter(ctx, rep); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	rep.stopped = r.Clock.Now()
	var group errgroup.Group // no context: even if one stop fails, the others must finish before the rollback
	for _, other := range r.replicas {
		if other != rep {
			group.Go(func() error {
				if err := r.tagStopping(ctx, other.Current, "true"); err != nil {
					return err
				}
				if err := r.instances.Stop(ctx, other.Current.Name, r.want.App.VM); err != nil {
					return err
				}
				return r.instances.Suspend(ctx, other.Current.Name, r.site.ProtectsStart, instance.Volumes{})
			})
		}
	}
	return group.Wait()
}

// stopWriter stops the old instance, but never by force: a crash would lose unlogged tables and asynchronous commits.
func (r *run) stopWriter(ctx context.Context, rep *replica) error {
	if err := r.checkStillWriter(ctx, rep); err != nil {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	if err := r.tagStopping(ctx, rep.Current, "true"); err != nil {
		return err
	}
	rep.stopped, rep.next.Urgent = cmp.Or(rep.stopped, r.Clock.Now()), true
	return r.instances.StopCleanly(ctx, rep.Current.Name)
}

func (r *run) tagStopping(ctx context.Context, i *inventory.Instance, value string) error {
	return r.instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyStopping: value})
}

// suspendCluster suspends the writer and checks that the standbys are still suspended. Otherwise the old and the new cluster could both
// accept writes.
func (r *run) suspendCluster(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchLimit)
	defer stop()
	for _, other := range r.replicas {
		if other == rep {
			continue
		}
		raw, _, err := r.Incus.GetInstance(ctx, other.Current.Name)
		if err != nil {
			return fmt.Errorf("could not read %s: %w", other.Current.Name, err)
		}
		if !inventory.IsSuspended(raw) {
			return fmt.Errorf("standby %s was started outside this apply, so it may have data that the upgraded instance lacks", raw.Name)
		}
	}
	return r.instances.Suspend(ctx, rep.Current.Name, r.site.ProtectsStart, instance.Volumes{})
}

// checkStillWriter returns an error if rep is no longer the writer or can no longer be upgraded. Either can change during a long rehearsal.
func (r *run) checkStillWriter(ctx context.Context, rep *replica) error {
	writer, err := r.findWriter(ctx)
	if err == nil && writer.Instance != rep.Current.Name {
		err = fmt.Errorf("the primary changed to %s while the upgrade was being prepared", writer.Instance)
	}
	return err
}

// acceptClients reconfigures the new instance to accept clients. After an interruption, the next apply does this as an in-place update.
func (r *run) acceptClients(ctx context.Context, rep *replica) error {
	key := rep.Replica.Key
	if err := r.endpoint.Switch(ctx, rep.next.Seen); err != nil { // the endpoint may still point to a standby
		return err
	}
	if err := r.reload(ctx, rep, r.want.AppOf(key), r.plan.Rendered[key]); err != nil {
		return err
	}
	downtime := r.Clock.Now().Sub(rep.stopped)
	r.noteDowntime(rep, downtime)
	r.log(ctx, "clients can connect after a downtime of "+seconds(downtime), nil)
	return r.configure(ctx, rep, r.plan.Rendered[key])
}

// finishUpgrade runs the user's health check and rebuilds the database's statistics. If there is no upgrade to finish, it deletes the data
// of old major versions once keep_old_for has passed.
func (r *run) finishUpgrade(ctx context.Context) error {
	upgrader, ok := r.kind.(renderer.Upgrader)
	if !ok {
		return nil
	}
	i := r.seen.Upgraded()
	if i == nil {
		if err := r.volumes.DeleteReplaced(ctx, r.Clock.Now().Add(-r.want.Rollout.KeepOldFor)); err != nil {
			r.warn("Cleanup incomplete", "could not delete the data of old major versions: %s. The next apply that changes the App retries this.", err)
		}
		return nil
	}
	const title = "Work left after the upgrade"
	key := i.Tags.Replica
	name := r.plan.Instances()[key] // this run may have replaced the instance
	r.log(ctx, "finish the upgrade of "+name, nil)
	if err := r.checker.Check(ctx, &health.Subject{Name: name, App: r.want.AppOf(key)}); err != nil { // the health gate skipped the user's check, because the instance was rejecting clients
		r.warn(title, "%s runs the new version, but its health check fails: %s.", name, err)
	}
	notes, err := upgrader.FinishUpgrade(ctx, r.instances, r.want.AppOf(key), name)
	if err != nil {
		r.warn(title, "could not rebuild the statistics: %s. Rebuild them by hand.", describe(err))
	}
	if len(notes) > 0 {
		r.warn(title, "%s", strings.Join(notes, "\n"))
	}
	if err := r.instances.Tag(ctx, name, r.plan.Rendered[key].Spec.InPlace.Description, map[string]string{app.KeyUpgrade: ""}); err != nil {
		return r.stopped("finish the major upgrade", name, err)
	}
	return nil
}

// withOutput attaches the command's output to f if a failed command caused it.
func withOutput(f *Failure) *Failure {
	var failed *renderer.OutputError
	if errors.As(f.Cause, &failed) {
		f.Instance, f.Output = failed.Instance, failed.Output
	}
	return f
}

// describe returns the error message, including the output of the failed command, if any.
func describe(err error) string {
	var failed *renderer.OutputError
	if errors.As(err, &failed) {
		return err.Error() + ": " + failed.Output
	}
	return err.Error()
}
