package rollout

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the stages of the strategy reform, and the end of a return that was interrupted.

// readSeeds finds the volumes on whose clones the new cluster starts.
func (r *run) readSeeds(ctx context.Context) error {
	found, err := r.points().ReadReformation(ctx, restoreChange(r))
	if err != nil {
		return err
	}
	if found.Target == nil {
		return fmt.Errorf("restore point %q does not exist", r.plan.RestorePoint)
	}

	r.volumes.Seed(found.Target.Seeds())
	r.undoPoint = found.Undo
	return nil
}

// formBeside creates the new cluster. Other applies and dependent Apps take its members for candidates until keepIfKilled.
func formBeside(r *run, ctx context.Context) error {
	first := r.replicas[0]
	r.group.pending = inventory.GroupTag(r.id, first.Instance, first.Generation)
	return r.form(ctx)
}

// commitReturn moves the clients to the new cluster.
func commitReturn(r *run, ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	for _, rep := range r.replicas {
		rep.stage = committed
	}
	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		now, err := r.reader().Read(ctx, r.name, r.seen)
		if err != nil {
			return err
		}
		return r.completeReturn(ctx, now, r.switchToNew)
	})
	if err != nil {
		return r.unfinishedReturn(err)
	}
	return nil
}

func (s *scope) unfinishedReturn(cause error) *Failure {
	f := s.stopped("end the return to a restore point", "", cause)
	f.Now = []string{"No data is lost. The next apply continues from here."}
	return f
}

// clientSwitch moves the clients of a stopped cluster to its successor.
type clientSwitch func(ctx context.Context, old, next []*inventory.Instance) error

// switchToNew points the endpoint, the published ports and the dependent Apps at the new cluster.
func (r *run) switchToNew(ctx context.Context, old, next []*inventory.Instance) error {
	if err := r.router.Withdraw(ctx, old...); err != nil {
		return fmt.Errorf("could not update the Apps that use this App as an upstream: %w", err)
	}
	if at := slices.IndexFunc(next, (*inventory.Instance).Running); at >= 0 && r.want.Endpoint != nil {
		if err := r.router.Point(ctx, next[at]); err != nil {
			return err
		}
	}
	return r.router.OpenPorts(ctx)
}

// completeReturn replaces the old cluster with the new one, which is committed. It can be repeated after any of its writes.
//
// The old members stop before a client can reach a new one, so that the restore point has all that they have acknowledged.
func (s *scope) completeReturn(ctx context.Context, seen inventory.App, switchClients clientSwitch) error {
	marked := seen.Returning()
	if len(marked) == 0 {
		return nil
	}
	point, generation := marked[0].Config[app.KeyReturn], marked[0].Tags.Generation
	isOld := func(i *inventory.Instance) bool { return i.Tags.Generation < generation }
	old := slices.DeleteFunc(seen.Instances(), func(i *inventory.Instance) bool { return !isOld(i) })
	next := slices.DeleteFunc(seen.Instances(), isOld)

	if err := s.finishCommit(ctx, seen); err != nil {
		return err
	}
	if len(old) > 0 {
		if err := s.handOver(ctx, old, next, switchClients); err != nil {
			return err
		}
	}
	if err := checkReachable(seen); err != nil { // after the switch, so that the loss of a node doesn't keep the database down
		return err
	}
	if len(old) > 0 {
		if err := s.keepOld(ctx, point, old, next); err != nil {
			return err
		}
	}

	kept, err := s.points().FreeNames(ctx, s.name, point)
	if err != nil {
		return err
	}
	for _, i := range marked {
		if err := s.instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyReturn: ""}); err != nil {
			return fmt.Errorf("could not record the end of the return on %s: %w", i.Name, err)
		}
	}
	if kept != nil {
		s.warn("Earlier data was kept", "to undo the return, set restore_point = %q. Its volumes stay until you delete them, see %s",
			point, app.Manual+"guides/databases.md#undo-a-return")
	}
	return nil
}

// handOver is the downtime of a return.
func (s *scope) handOver(ctx context.Context, old, next []*inventory.Instance, switchClients clientSwitch) error {
	s.log(ctx, "stop the old cluster", app.IsStep())
	began := s.Clock.Now()
	if err := s.stopTogether(ctx, slices.DeleteFunc(slices.Clone(old), (*inventory.Instance).Unreachable)); err != nil {
		return fmt.Errorf("could not stop the old cluster: %w", err)
	}

	if err := switchClients(ctx, old, next); err != nil {
		return err
	}
	downtime := s.Clock.Now().Sub(began)
	for _, i := range next {
		s.noteDowntime(i.Tags.Replica, downtime)
	}
	s.log(ctx, "clients can connect after a downtime of "+retry.Seconds(downtime), app.IsStep())
	return nil
}

// stopTogether stops instances for good. A member that outlasted the others would start an election.
func (s *scope) stopTogether(ctx context.Context, instances []*inventory.Instance) error {
	for _, i := range instances {
		if err := s.router.Vacate(ctx, i); err != nil {
			return err
		}
	}

	var stops errgroup.Group
	for _, i := range instances {
		stops.Go(func() error {
			if err := s.instances.SetBoot(ctx, i.Name, inventory.NoBoot); err != nil {
				return err
			}
			if err := s.instances.Stop(ctx, i.Name, i.VM); err != nil {
				return err
			}
			return s.router.CloseRelays(ctx, i)
		})
	}
	return stops.Wait()
}

func checkReachable(seen inventory.App) error {
	if offline := seen.Unreachable(); len(offline) > 0 {
		return fmt.Errorf("%w: the node of %s can't be reached. Bring it back, or remove it from the Incus cluster",
			inventory.ErrOffline, inventory.Joined(offline))
	}
	return nil
}

// keepOld makes the volumes of the stopped old members a restore point, and then deletes the instances.
func (s *scope) keepOld(ctx context.Context, point string, old, next []*inventory.Instance) error {
	s.log(ctx, "keep the old volumes as restore point "+point, app.IsStep())
	for _, i := range next {
		if err := s.volumes.Activate(ctx, i); err != nil {
			return err
		}
	}
	if err := s.points().SetAside(ctx, point, old[0], next); err != nil {
		return err
	}

	for _, i := range old {
		stopped := *i
		stopped.State = inventory.Stopped
		if err := s.instances.Delete(ctx, &stopped); err != nil {
			return err
		}
	}
	return nil
}

// resolveReturn ends the return that an earlier apply has begun. It deletes a new cluster that was not committed, which no client has reached.
func (s *scope) resolveReturn(ctx context.Context, seen inventory.App, switchClients clientSwitch) error {
	ctx, stop := retry.Detached(s.prefix(ctx), retry.CleanupTimeout)
	defer stop()

	members := seen.Returning()
	if !members[0].Undecided {
		return s.completeReturn(ctx, seen, switchClients)
	}

	if err := checkReachable(seen); err != nil {
		return err
	}
	for _, i := range members {
		s.log(ctx, "delete "+i.Name+", left over from an interrupted return", app.IsStep())
		if err := s.instances.Discard(ctx, i.Name); err != nil {
			return err
		}
		if err := s.volumes.DeleteCreatedFor(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// continueReturn is resolveReturn for an apply. It gives up no running cluster for one that has stopped since its health gate.
func (r *run) continueReturn(ctx context.Context) error {
	defer r.router.Close()

	members := r.seen.Returning()
	down := slices.IndexFunc(members, func(i *inventory.Instance) bool { return !i.Running() })
	oldRuns := slices.ContainsFunc(r.seen.Instances(), func(i *inventory.Instance) bool {
		return i.Running() && i.Tags.Generation < members[0].Tags.Generation
	})
	if !members[0].Undecided && oldRuns && down >= 0 {
		f := r.unfinishedReturn(fmt.Errorf("%s of the new cluster has stopped, and the old cluster still runs", members[down].Name))
		f.Advice = "Start that instance, and apply again. To keep the old cluster instead, first delete all instances of the new one."
		return f
	}

	if err := r.resolveReturn(ctx, r.seen, r.switchToNew); err != nil {
		return r.unfinishedReturn(err)
	}
	return nil
}

// endReturn comes before a destroy, so that the volumes that stay are those of one cluster.
func (d *destruction) endReturn(ctx context.Context) error {
	if len(d.app.Returning()) == 0 {
		return nil
	}
	leaveClients := func(context.Context, []*inventory.Instance, []*inventory.Instance) error { return nil }
	if err := d.resolveReturn(ctx, d.app, leaveClients); err != nil {
		return err
	}
	return d.readAgain(ctx)
}
