package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// This file has the steps of a replica's rollback that act on the new instance: moving traffic away from it, stopping it, saving its data and
// deleting it. backActions in undo.go decides when each step is needed.
//
// u.new and u.old are the replica's new and old instance, and either may be nil. A "leftover" is a new instance
// from an earlier, interrupted apply. u.router switches the App's published ports, its endpoint (its stable address) and its dependent Apps.
//
// "Failed data" is what the new version has written, and the rollback discards. "Found data" is what was already in the volumes when a replica without
// an old instance started, because a deleted App had left it there. u.foundDataPoint has the snapshots of the found data.

// demote tags the new instance as a candidate again. If the rollback is interrupted before deleting it, the next apply won't mistake it for
// the active instance. Dependent Apps keep using it until the old instance serves again.
func (u *undo) demote(ctx context.Context) error {
	if u.new.Promoted() {
		stopsBeforeOldStarts := slices.Contains(u.todo, plan.ReleaseNew)
		if err := u.router.RevokePorts(ctx, u.new, stopsBeforeOldStarts); err != nil { // take its published ports away
			return err
		}
		u.router.KeepAnnounced(u.new)
		if err := u.instances.Demote(ctx, u.new, u.site.Boot.CanAutorestart); err != nil {
			return err
		}
	}
	// If the update has copied volumes to another pool or node, demote the copies too. A failure is harmless, because they are deleted soon.
	_ = u.volumeSet.SetCopyPhase(ctx, app.Candidate)
	return nil
}

// handBack transfers the cluster's leader role away from the new instance.
func (u *undo) handBack(ctx context.Context) error {
	return u.members.HandOver(ctx, u.new.Tags.Replica, u.new.Name)
}

// newOrStub returns the new instance. If a user has deleted it, newOrStub returns a stub that has only its name.
func (u *undo) newOrStub() *inventory.Instance {
	if u.new == nil {
		return &inventory.Instance{Name: u.rep.next.Name}
	}
	return u.new
}

// routeBack switches all traffic from the new instance to other instances.
func (u *undo) routeBack(ctx context.Context) error {
	if err := u.redirect(ctx); err != nil {
		return err
	}
	return u.router.Withdraw(ctx, u.newOrStub())
}

// withdrawNew is used instead of routeBack if the old instance is gone, or can't start until the new one is removed. A failure to update a dependent App
// must not block the removal, so it is only a warning.
func (u *undo) withdrawNew(ctx context.Context) error {
	// No instance serves until the old one runs again, so make new connections wait instead of failing. In a joint rollout, which stops all Apps
	// together, closePortsAgain has already done that.
	if !u.group.isJoint() && u.oldStoppedForNew() && u.newMayHaveServed() {
		holderOf(u.run).makeClientsWait(ctx, u.newOrStub())
	}
	if err := u.redirect(ctx); err != nil || !u.newMayHaveServed() {
		return err
	}
	if err := u.router.Withdraw(ctx, u.newOrStub()); err != nil {
		u.warn(traffic.NotAnnounced, "could not %s. Instance %s is deleted anyway. If other Apps keep its address, their next plan shows what to update.",
			err, u.newOrStub().Name)
	}
	return nil
}

// redirect switches the App's addresses from the new instance to the old one, or else to another replica.
func (u *undo) redirect(ctx context.Context) error {
	to := u.old
	switch {
	case u.oldServes() && !u.newMayHaveServed(), // the traffic has never left the old instance
		u.oldStoppedForNew(), // routeToOld switches the traffic once the old instance runs again
		u.createsApp():       // no instance will remain
		return nil
	case !u.oldServes():
		isRouted, err := u.router.RoutesTo(ctx, u.newOrStub())
		if err != nil || !isRouted {
			return err
		}
		if to, err = u.otherRunningInstance(ctx); err != nil || to == nil {
			return err
		}
	}
	u.isRerouted = true // set first: a retry may find the endpoint already switched, but still has to drain the instance
	return u.router.Redirect(ctx, u.newOrStub(), to)
}

// otherRunningInstance returns a running instance of another replica that the rollback doesn't delete, or nil if there is none.
func (u *undo) otherRunningInstance(ctx context.Context) (*inventory.Instance, error) {
	r := u.run
	current, err := r.reader().List(ctx, u.appName)
	if err != nil {
		return nil, err
	}
	current.Keep(r.want.App.Type) // drop the instances of other App types, which belong to another resource
	for _, key := range current.Keys() {
		willBeDeleted := slices.ContainsFunc(r.replicas, func(rep *replica) bool {
			wasAddedByThisApply := rep.Current == nil && rep.needsRollback()
			return rep.Replica.Key == key && (rep == u.rep || wasAddedByThisApply)
		})
		active := current.Replicas[key].Active
		if !willBeDeleted && active != nil && active.Running() && (r.want.Endpoint == nil || active.AddressFor(r.want.Endpoint.ListenAddress) != "") {
			return active, nil
		}
	}
	return nil, nil
}

func (u *undo) drainNew(ctx context.Context) error { return u.router.Drain(ctx, u.new) }

// removeMember removes the new instance from its cluster. It runs after drainNew, because an instance can't serve once it has left.
func (u *undo) removeMember(ctx context.Context) error {
	return u.members.Leave(ctx, u.new.Tags.Replica, u.new)
}

func (u *undo) haltNew(ctx context.Context) error { return u.stopNew(ctx, u.scope, !u.createsApp()) }

// saveFailedData saves the data that clients may have written to the new instance as a restore point.
func (u *undo) saveFailedData(ctx context.Context) error {
	if u.isLeftover {
		return u.pointStore().KeepAbandoned(ctx, u.new, u.old, false)
	}

	points := u.pointStore()
	p := points.AfterFailure(restore.Point{Owner: u.appName}, restore.Failing{Change: plannedAppOf(u.run), Instance: u.new, Volumes: u.volumeSet})
	if u.old == nil { // save only the volumes that existed before, because a failed creation deletes the others
		p.Volumes = u.foundDataPoint.Volumes
	}
	if len(p.Volumes) == 0 {
		return nil
	}
	u.failedDataPoint = cmp.Or(u.failedDataPoint, p.Name) // a retry must complete the same restore point
	p.Name = u.failedDataPoint
	return points.Keep(ctx, p)
}

// restoreFoundData restores the data that was already in a new replica's volumes, unless the replica has received traffic in this apply. It must run
// before the instance is deleted: if this apply is interrupted, the next one finds the snapshot's name in the instance's tags.
func (u *undo) restoreFoundData(ctx context.Context) error {
	if u.rep.found.Name == "" { // this apply has taken no snapshots, so they are from an earlier one
		return u.pointStore().RestoreFoundData(ctx, &u.foundDataPoint, u.new, nil)
	}

	// DecideFailedData leaves the data as it is if the replica has served clients. The user is then told how to get the found data back.
	failed := restore.FailedRun{Inherited: true, Served: u.router.MayHaveServed(u.newOrStub().Name)}
	switch {
	case restore.DecideFailedData(failed) != restore.LeaveFailedData:
		return u.pointStore().RestoreFoundData(ctx, &u.foundDataPoint, u.new, u.volumeSet)
	case len(u.foundDataPoint.Volumes) > 0, u.isLeftover:
		u.warn(restore.DataKeptTitle, "replica %q received traffic before the rollback and may have changed data that was already in its volumes. "+
			"These changes are kept. To get the previous data back, restore snapshot %s of its volumes before you apply again: "+
			"the next successful apply deletes the snapshot.", u.volumeSet.Key, u.foundDataPoint.Name)
	}
	return nil
}

// releaseNew deletes the new instance to make way for the old one. If the server refuses, the instance is only disabled. That is no error here,
// because the old instance can still start, and deleteNew tries again.
func (u *undo) releaseNew(ctx context.Context) error {
	if err := u.discardNew(ctx); !u.isNewUndeletable {
		return err
	}
	return nil
}

// deleteNew deletes the new instance, and the volumes that were created for it.
func (u *undo) deleteNew(ctx context.Context) error {
	if err := u.discardNew(ctx); err != nil {
		return err
	}
	// Clients reach a standalone App's replica only after its promotion, so a leftover candidate's volumes can be deleted. They can write to a
	// service's replica before that, so its volumes are kept.
	if u.isLeftover && u.old == nil && u.new != nil && u.new.Config[app.KeyStack] == "" {
		if err := u.volumes.DeleteCreatedFor(ctx, u.new); err != nil {
			return err
		}
	}
	return u.volumeSet.Undo(ctx)
}

// deleteVolumes deletes the volumes of a cluster member, unless they have data that no other member has.
func (u *undo) deleteVolumes(ctx context.Context) error {
	return u.volumes.DeleteGeneration(ctx, u.new)
}

// discardNew deletes the new instance. If the server refuses, discardNew frees its volumes, addresses and name, and returns the server's error.
func (u *undo) discardNew(ctx context.Context) error {
	if u.new == nil || u.isNewDeleted { // don't delete twice, because the old instance may have the same name by now
		return nil
	}

	deleteErr := u.instances.Discard(ctx, u.new.Name)
	u.isNewDeleted, u.isNewUndeletable = deleteErr == nil, false
	if deleteErr == nil || !u.instances.Undeletable(ctx, u.new.Name, deleteErr) {
		return deleteErr
	}

	disabled := *u.new
	u.new = &disabled
	err := u.instances.Disable(ctx, disabled.Name)
	if err == nil && u.plan.StableNames && disabled.Name == u.rep.Instance { // the old instance needs this name
		aside := app.WithGeneration(disabled.Name, disabled.Tags.Generation)
		disabled.Name, err = u.instances.Rename(ctx, disabled.Name, aside, nil)
	}
	if err != nil {
		return fmt.Errorf("%s. Detaching its volumes and addresses also failed: %w", deleteErr.Error(), err)
	}
	u.isNewUndeletable = true
	return deleteErr
}
