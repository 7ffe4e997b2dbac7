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

// This file restores a cluster, such as PostgreSQL or etcd, to a restore point. The code calls this a "return", and its procedure is newClusterBesideOld. A new
// cluster forms on clones of the restore point's volumes while the old cluster still serves. After the commit, the old cluster stops, clients switch
// to the new one, and the old volumes become a restore point with which the user can undo the return.
//
// The new members carry the tag app.KeyPendingReturn until the end, so that a later apply or destroy can finish or undo an interrupted return.
// inventory.App.RestoredMembers lists the instances with this tag. Its value is the name of the restore point that the old cluster becomes.

// findVolumesToClone finds the restore point's volumes, which are cloned for the new cluster.
func (r *run) findVolumesToClone(ctx context.Context) error {
	found, err := r.pointStore().ReadClusterReturn(ctx, plannedAppOf(r))
	if err != nil {
		return err
	}
	if found.Target == nil {
		return fmt.Errorf("restore point %q does not exist", r.plan.RestorePoint)
	}

	r.volumes.Seed(found.Target.Seeds()) // the new members' volumes will be clones of these "seeds"
	r.undoPoint = found.UndoPointName    // the name of the restore point that the old cluster becomes
	return nil
}

// formNewCluster creates the new cluster next to the old one. Other applies and dependent Apps treat its members as candidates, which may still
// be discarded, until writeCommitTag has committed the return.
func formNewCluster(r *run, ctx context.Context) error {
	return clusterOf(r).form(ctx)
}

// commitNewCluster replaces the old cluster with the new one. A cancellation doesn't interrupt it.
func commitNewCluster(r *run, ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	for _, rep := range r.replicas {
		rep.reached = committed
	}
	err := retry.WhileTemporary(ctx, r.Clock, func() error {
		now, err := r.reader().Read(ctx, r.appName, r.seen)
		if err != nil {
			return err
		}
		return r.replaceOldCluster(ctx, now, r.switchClientsToNew)
	})
	if err != nil {
		return r.unfinishedReturnFailure(err)
	}
	return nil
}

func (s *scope) unfinishedReturnFailure(cause error) *Failure {
	f := s.partwayFailure("end the return to a restore point", "", cause)
	f.Now = []string{"No data is lost. The next apply continues from here."}
	return f
}

// clientSwitch is a function that switches clients from the stopped old cluster to the new one.
type clientSwitch func(ctx context.Context, old, next []*inventory.Instance) error

// switchClientsToNew points the endpoint, the published ports and the dependent Apps at the new cluster.
func (r *run) switchClientsToNew(ctx context.Context, old, next []*inventory.Instance) error {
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

// replaceOldCluster replaces the old cluster with the new one, which must be committed. It can be called again after an interruption at any point.
//
// The old members stop before any client can reach a new member, so that the restore point contains every write that they have acknowledged.
func (s *scope) replaceOldCluster(ctx context.Context, seen inventory.App, switchClients clientSwitch) error {
	newMembers := seen.RestoredMembers()
	if len(newMembers) == 0 {
		return nil
	}

	// Each replacement of an instance increments its generation.
	point, generation := newMembers[0].Config[app.KeyPendingReturn], newMembers[0].Tags.Generation
	isOld := func(i *inventory.Instance) bool { return i.Tags.Generation < generation }
	old := slices.DeleteFunc(seen.Instances(), func(i *inventory.Instance) bool { return !isOld(i) })
	next := slices.DeleteFunc(seen.Instances(), isOld)

	// A single instance may hold the only record of a commit, so copy that record to the others before any instance is deleted.
	if err := s.finishEarlierCommit(ctx, seen); err != nil {
		return err
	}
	if len(old) > 0 {
		if err := s.switchClusters(ctx, old, next, switchClients); err != nil {
			return err
		}
	}
	// The remaining steps need all nodes. Check them only after the switch, so that an offline node doesn't keep the database down.
	if err := checkReachable(seen); err != nil {
		return err
	}
	if len(old) > 0 {
		if err := s.archiveOldCluster(ctx, point, old, next); err != nil {
			return err
		}
	}

	// Rename the archived volumes, so that their names can be used again. kept is nil if there are none.
	kept, err := s.pointStore().FreeNames(ctx, s.appName, point)
	if err != nil {
		return err
	}
	for _, i := range newMembers {
		if err := s.instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyPendingReturn: ""}); err != nil {
			return fmt.Errorf("could not record the end of the return on %s: %w", i.Name, err)
		}
	}
	if kept != nil {
		s.warn("Earlier data was kept", "to undo the return, set restore_point = %q. Its volumes stay until you delete them, see %s",
			point, app.ManualURL+"guides/restore.md#return-a-database-cluster")
	}
	return nil
}

// switchClusters stops the old cluster and switches its clients to the new one. Its duration is recorded as the downtime.
func (s *scope) switchClusters(ctx context.Context, old, next []*inventory.Instance, switchClients clientSwitch) error {
	s.log(ctx, "stop the old cluster", app.StepLogFields())
	began := s.Clock.Now()
	if err := s.stopTogether(ctx, slices.DeleteFunc(slices.Clone(old), (*inventory.Instance).Unreachable)); err != nil {
		return fmt.Errorf("could not stop the old cluster: %w", err)
	}

	if err := switchClients(ctx, old, next); err != nil {
		return err
	}
	downtime := s.Clock.Now().Sub(began)
	for _, i := range next {
		s.recordDowntime(i.Tags.Replica, downtime)
	}
	s.log(ctx, "clients can connect after a downtime of "+retry.Seconds(downtime), app.StepLogFields())
	return nil
}

// stopTogether stops the members of a cluster, and keeps them from starting at boot. It stops them concurrently, because a member that outlived the
// others would start an election.
func (s *scope) stopTogether(ctx context.Context, instances []*inventory.Instance) error {
	for _, i := range instances {
		if err := s.router.ReleaseOrClosePorts(ctx, i); err != nil { // take its published ports away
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
			return s.router.CloseRelays(ctx, i) // remove the proxy devices that were kept for the open connections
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

// archiveOldCluster keeps the volumes of the stopped old members as a restore point, and then deletes their instances.
func (s *scope) archiveOldCluster(ctx context.Context, point string, old, next []*inventory.Instance) error {
	s.log(ctx, "keep the old volumes as restore point "+point, app.StepLogFields())
	for _, i := range next {
		if err := s.volumes.Activate(ctx, i); err != nil { // mark its volumes as holding the live data
			return err
		}
	}
	if err := s.pointStore().SetAside(ctx, point, old[0], next); err != nil {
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

// finishOrUndoReturn ends a return that an earlier apply has left unfinished. If the new cluster was committed, it completes the return. Otherwise it
// deletes the new cluster, which no client has reached.
func (s *scope) finishOrUndoReturn(ctx context.Context, seen inventory.App, switchClients clientSwitch) error {
	ctx, stop := retry.Detached(s.logContext(ctx), retry.CleanupTimeout)
	defer stop()

	members := seen.RestoredMembers()
	if isCommitted := !members[0].Undecided; isCommitted {
		return s.replaceOldCluster(ctx, seen, switchClients)
	}

	if err := checkReachable(seen); err != nil {
		return err
	}
	for _, i := range members {
		s.log(ctx, "delete "+i.Name+", left over from an interrupted return", app.StepLogFields())
		if err := s.instances.Discard(ctx, i.Name); err != nil {
			return err
		}
		if err := s.volumes.DeleteCreatedFor(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// recoverReturnForApply calls finishOrUndoReturn for an apply. It returns an error instead if that would replace a running old cluster with a
// new cluster in which a member has stopped.
func (r *run) recoverReturnForApply(ctx context.Context) error {
	defer r.router.Close()

	members := r.seen.RestoredMembers()
	firstStopped := slices.IndexFunc(members, func(i *inventory.Instance) bool { return !i.Running() })
	oldRuns := slices.ContainsFunc(r.seen.Instances(), func(i *inventory.Instance) bool {
		return i.Running() && i.Tags.Generation < members[0].Tags.Generation
	})
	isCommitted := !members[0].Undecided
	if isCommitted && oldRuns && firstStopped >= 0 {
		f := r.unfinishedReturnFailure(fmt.Errorf("%s of the new cluster has stopped, and the old cluster still runs", members[firstStopped].Name))
		f.Advice = "Start that instance, and apply again. To keep the old cluster instead, first delete all instances of the new one."
		return f
	}

	if err := r.finishOrUndoReturn(ctx, r.seen, r.switchClientsToNew); err != nil {
		return r.unfinishedReturnFailure(err)
	}
	return nil
}

// recoverReturnForDestroy calls finishOrUndoReturn before a destroy, so that the retained volumes all belong to one cluster.
func (d *destruction) recoverReturnForDestroy(ctx context.Context) error {
	if len(d.app.RestoredMembers()) == 0 {
		return nil
	}
	leaveClients := func(context.Context, []*inventory.Instance, []*inventory.Instance) error { return nil }
	if err := d.finishOrUndoReturn(ctx, d.app, leaveClients); err != nil {
		return err
	}
	return d.readAgain(ctx)
}
