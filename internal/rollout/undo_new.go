package rollout

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the steps of Back that act on the new instance.

// demote tags the new instance as a candidate again. If the rollback is interrupted before deleting it, the next apply won't mistake it for
// the active instance. Dependent Apps keep using it until the old instance serves again.
func (u *undo) demote(ctx context.Context) error {
	if u.new.Promoted() {
		if err := u.router.Retract(ctx, u.new, slices.Contains(u.todo, plan.ReleaseNew)); err != nil {
			return err
		}
		u.router.Keep(u.new)
		if err := u.instances.Demote(ctx, u.new, u.run.site.Boot.Restarts); err != nil {
			return err
		}
	}
	_ = u.set.SetCopyPhase(ctx, app.Candidate) // the copies are deleted soon
	return nil
}

func (u *undo) handBack(ctx context.Context) error {
	return u.run.members.HandOver(ctx, u.new.Tags.Replica, u.new.Name)
}

// leaving returns the new instance, or at least its name if it was deleted by hand.
func (u *undo) leaving() *inventory.Instance {
	if u.new == nil {
		return &inventory.Instance{Name: u.rep.next.Name}
	}
	return u.new
}

// routeBack sends all connections of the new instance to other instances.
func (u *undo) routeBack(ctx context.Context) error {
	if err := u.redirect(ctx); err != nil {
		return err
	}
	return u.router.Withdraw(ctx, u.leaving())
}

// withdrawNew is routeBack for a replica whose old instance is gone, or waits for the new one to go. A dependent App must not hold that up.
func (u *undo) withdrawNew(ctx context.Context) error {
	if u.run != nil && !u.run.group.isJoint() && u.oldWaits() && u.mayHaveServed() { // closePortsAgain does that for a joint rollout
		u.run.makeClientsWait(ctx, u.leaving())
	}
	if err := u.redirect(ctx); err != nil || !u.mayHaveServed() {
		return err
	}
	if err := u.router.Withdraw(ctx, u.leaving()); err != nil {
		u.warn(traffic.NotAnnounced, "could not %s. Instance %s is deleted anyway. If other Apps keep its address, their next plan shows what to update.",
			err, u.leaving().Name)
	}
	return nil
}

// redirect switches the App's addresses from the new instance to the old one, or else to another replica.
func (u *undo) redirect(ctx context.Context) error {
	to := u.old
	switch {
	case u.oldServes() && !u.mayHaveServed(), u.oldWaits(), u.run.createsApp():
		return nil
	case !u.oldServes():
		leads, err := u.router.RoutesTo(ctx, u.leaving())
		if err != nil || !leads {
			return err
		}
		if to, err = u.survivor(ctx); err != nil || to == nil {
			return err
		}
	}
	u.rerouted = true // set first: a retry may find the endpoint already switched, but still has to drain the instance
	return u.router.Redirect(ctx, u.leaving(), to)
}

// survivor returns a running instance of another replica that the rollback doesn't delete, or nil if there is none.
func (u *undo) survivor(ctx context.Context) (*inventory.Instance, error) {
	r := u.run
	now, err := r.reader().List(ctx, u.name)
	if err != nil {
		return nil, err
	}
	now.Keep(r.want.App.Type)
	for _, key := range now.Keys() {
		deleted := slices.ContainsFunc(r.replicas, func(rep *replica) bool {
			return rep.Replica.Key == key && (rep == u.rep || (rep.Current == nil && rep.needsRollback()))
		})
		active := now.Replicas[key].Active
		if !deleted && active != nil && active.Running() && (r.want.Endpoint == nil || active.AddressFor(r.want.Endpoint.ListenAddress) != "") {
			return active, nil
		}
	}
	return nil, nil
}

func (u *undo) drainNew(ctx context.Context) error { return u.router.Drain(ctx, u.new) }

// removeMember comes after drainNew, because an instance can't serve once it has left its cluster.
func (u *undo) removeMember(ctx context.Context) error {
	return u.run.members.Leave(ctx, u.new.Tags.Replica, u.new)
}

// haltNew stops the new instance: cleanly if its work stays or is kept, and otherwise at once.
func (u *undo) haltNew(ctx context.Context) error {
	if u.new.Running() && (u.written || (u.served() && !u.oldWaits() && (u.run == nil || !u.run.createsApp()))) {
		return u.instances.Stop(ctx, u.new.Name, u.new.VM)
	}
	return retry.WhileBusy(ctx, u.Clock, u.Clock.Now().Add(retry.DeleteTimeout), func() error { return u.instances.Kill(ctx, u.new.Name) })
}

// discardsData reports whether the rollback returns volumes to a restore point.
func (u *undo) discardsData() bool {
	return (u.old == nil && u.found.Name != "") || (u.oldWaits() && len(u.old.Mounts) > 0)
}

// keepsData reports whether the data that the rollback discards becomes a restore point first.
func (u *undo) keepsData() bool {
	if u.new == nil || !u.discardsData() {
		return false
	}

	failed := restore.FailedRun{
		HasRun:       u.leftover || u.written,
		UserDiscards: u.run != nil && u.run.want.Rollout.DiscardsFailedData,
		OnOtherNode:  hasCopies(u.new, u.old),
	}
	return restore.DecideFailedData(failed) == restore.SaveFailedData
}

// hasCopies reports whether the new instance of a service has its volumes on another node than the old one. Its stack keeps those as a whole.
func hasCopies(next, old *inventory.Instance) bool {
	isLocal := func(m inventory.Mount) bool { return m.Local }
	moved := old != nil && old.Node != next.Node && next.Config[app.KeyStack] != ""
	return moved && slices.ContainsFunc(slices.Collect(maps.Values(old.Mounts)), isLocal)
}

// keepData saves what clients may have written to the new instance.
func (u *undo) keepData(ctx context.Context) error {
	if u.leftover {
		return u.points().KeepAbandoned(ctx, u.new, u.old, u.fate == plan.Destroyed)
	}
	points := u.run.points()
	p := points.AfterFailure(restore.Point{Owner: u.name}, restore.Failing{Change: restoreChange(u.run), Instance: u.new, Volumes: u.set})
	if u.old == nil { // a failed creation deletes the volumes that it has created
		p.Volumes = u.found.Volumes
	}
	if len(p.Volumes) == 0 {
		return nil
	}
	u.kept = cmp.Or(u.kept, p.Name) // a retry completes the same one
	p.Name = u.kept
	return points.Keep(ctx, p)
}

// restoreFound restores the data that a new replica has inherited, unless the replica has received traffic in this apply. It comes before
// the deletion of the instance, whose tags tell the next apply the snapshot's name if this one is interrupted.
func (u *undo) restoreFound(ctx context.Context) error {
	if u.rep == nil || u.rep.found.Name == "" {
		return u.points().ReturnFound(ctx, &u.found, u.new, nil)
	}

	failed := restore.FailedRun{Inherited: true, Served: u.router.Served(u.leaving().Name)}
	switch {
	case restore.DecideFailedData(failed) != restore.LeaveFailedData:
		return u.points().ReturnFound(ctx, &u.found, u.new, u.set)
	case len(u.found.Volumes) > 0, u.leftover:
		u.warn(restore.DataKeptTitle, "replica %q received traffic before the rollback and may have changed data that was already in its volumes. "+
			"These changes are kept. To get the previous data back, restore snapshot %s of its volumes before you apply again: "+
			"the next successful apply deletes the snapshot.", u.set.Key, u.found.Name)
	}
	return nil
}

// releaseNew deletes the new instance. If the server refuses, the old instance can start all the same, and deleteNew tries again.
func (u *undo) releaseNew(ctx context.Context) error {
	if err := u.discard(ctx); !u.undeletable {
		return err
	}
	return nil
}

// deleteNew deletes the new instance, and the volumes that were created for it.
func (u *undo) deleteNew(ctx context.Context) error {
	if err := u.discard(ctx); err != nil {
		return err
	}
	// Clients reach an App's replica only after its promotion. They can write to a service's replica before, so its volumes stay.
	if u.leftover && u.old == nil && u.new != nil && u.new.Config[app.KeyStack] == "" {
		if err := u.volumes.DeleteCreatedFor(ctx, u.new); err != nil {
			return err
		}
	}
	return u.set.Undo(ctx)
}

// deleteVolumes deletes the volumes of a cluster member, unless they have data that no other member has.
func (u *undo) deleteVolumes(ctx context.Context) error {
	return u.volumes.DeleteGeneration(ctx, u.new)
}

// discard deletes the new instance. If the server refuses, discard frees its volumes, addresses and name, and returns the server's error.
func (u *undo) discard(ctx context.Context) error {
	if u.new == nil || u.deleted { // by now, the old instance may have its name
		return nil
	}
	left := u.instances.Discard(ctx, u.new.Name)
	u.deleted, u.undeletable = left == nil, false
	if left == nil || !u.instances.Undeletable(ctx, u.new.Name, left) {
		return left
	}
	disabled := *u.new
	u.new = &disabled
	err := u.instances.Disable(ctx, disabled.Name)
	if aside := app.WithGeneration(disabled.Name, disabled.Tags.Generation); err == nil && u.run.plan.StableNames && disabled.Name == u.rep.Instance {
		disabled.Name, err = u.instances.Rename(ctx, disabled.Name, aside, nil)
	}
	if err != nil {
		return fmt.Errorf("%s. Detaching its volumes and addresses also failed: %w", left.Error(), err)
	}
	u.undeletable = true
	return left
}
