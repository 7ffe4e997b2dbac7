package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// swap is a replica's pair of instances after an update has failed or was interrupted. Its methods decide what happens to their data, both in a
// rollback and in a destroy.
type swap struct {
	old            *inventory.Instance // nil if the replica had none
	new            *inventory.Instance // nil if it was never created, or is gone
	isLeftover     bool                // the new instance was created by an earlier apply
	foundDataPoint restore.Point       // if the replica had no old instance, but its volumes had data: the snapshots of that data
	userDiscards   bool                // the user has set keep_failed_data = false

	// Facts that only this apply knows, because they can't be read from Incus.
	requested           sentRequests
	mayHaveClientWrites bool // clients may have written to a new instance of this apply, whose data the rollback discards
}

// leftoverSwaps returns a swap for each candidate that interrupted applies have left of a replica, and that the task doesn't reuse.
func leftoverSwaps(t plan.Task) (all []swap) {
	for _, i := range t.Discard {
		if i.Tags.Phase == app.Candidate {
			all = append(all, swap{old: t.Current, new: i, isLeftover: true, foundDataPoint: restore.Point{Name: i.Config[app.KeyFound]}})
		}
	}
	if len(all) == 0 && t.Current != nil && t.Current.Suspended && t.Candidate == nil {
		return []swap{{old: t.Current, isLeftover: true}} // the candidate is gone, but the suspended old instance still needs its rollback
	}
	return all
}

// sentRequests records which requests an apply has sent. They may have taken effect even if they failed, and reading the instances doesn't reveal
// that.
type sentRequests struct {
	creation  *instance.Creation // the server may still be creating the new instance
	start     bool               // the server may have started the new instance without confirming it
	stop      bool               // the old instance may still be stopping
	promotion bool               // the App type may have made the new instance the leader of its cluster
	reload    bool               // the instance may have loaded new files
	configure bool               // the instance may have new settings
}

// newHasServed reports whether the new instance is or was promoted.
func (w swap) newHasServed() bool { return w.new != nil && w.new.HasServed() }

// oldServes reports whether the old instance is running and has not been asked to stop.
func (w swap) oldServes() bool { return w.old != nil && w.old.Running() && !w.requested.stop }

// oldStoppedForNew reports whether the old instance was stopped to make way for the new one.
func (w swap) oldStoppedForNew() bool { return w.old != nil && (w.old.Suspended || w.requested.stop) }

// discardsData reports whether the rollback returns volumes to a restore point: either to the existing data on which a replica's first instance
// started, or to the data of an old instance that was stopped for the update.
func (w swap) discardsData() bool {
	return (w.old == nil && w.foundDataPoint.Name != "") || (w.oldStoppedForNew() && len(w.old.Mounts) > 0)
}

// mustSaveFailedData reports whether the data that the rollback discards must first be saved as a restore point. That is the case if the new instance may
// have run on the data, unless the user has set keep_failed_data = false, or the instance ran on copies that are kept anyway.
func (w swap) mustSaveFailedData() bool {
	if w.new == nil || !w.discardsData() {
		return false
	}

	failed := restore.FailedRun{
		HasRun:       w.isLeftover || w.mayHaveClientWrites,
		UserDiscards: w.userDiscards,
		OnOtherNode:  runsOnCopiedVolumes(w.new, w.old),
	}
	return restore.DecideFailedData(failed) == restore.SaveFailedData
}

// runsOnCopiedVolumes reports whether a service's new instance runs on another node than the old one, with copies of its local volumes. The stack keeps those
// copies whole, so they need no restore point.
func runsOnCopiedVolumes(next, old *inventory.Instance) bool {
	isLocal := func(m inventory.Mount) bool { return m.Local }
	moved := old != nil && old.Node != next.Node && next.Config[app.KeyStack] != ""
	return moved && slices.ContainsFunc(slices.Collect(maps.Values(old.Mounts)), isLocal)
}

// stopNew stops the new instance. It kills the instance, unless its writes still matter and so need a clean shutdown. They matter in two cases:
//
//   - Clients may have written data that the rollback discards (mayHaveClientWrites), which saveFailedData can keep as a restore point.
//   - The instance has served beside the old one in an App that existedBefore, so no data is restored and its writes stay in use.
func (w swap) stopNew(ctx context.Context, s *scope, existedBefore bool) error {
	writesRemain := w.newHasServed() && !w.oldStoppedForNew() && existedBefore
	if w.new.Running() && (w.mayHaveClientWrites || writesRemain) {
		return s.instances.Stop(ctx, w.new.Name, w.new.VM)
	}
	return retry.WhileBusy(ctx, s.Clock, s.Clock.Now().Add(retry.DeleteTimeout), func() error { return s.instances.Kill(ctx, w.new.Name) })
}

// restoreOld restores the volumes of an old instance that was stopped to make way for the new one. volumes is nil if the instance is going to be
// deleted. A missing snapshot is then only a warning.
func (w swap) restoreOld(ctx context.Context, s *scope, volumes *volume.Set) error {
	if err := s.instances.Stop(ctx, w.old.Name, w.old.VM); err != nil {
		return fmt.Errorf("could not stop %s: %w", w.old.Name, err)
	}
	return s.pointStore().RestoreOldData(ctx, w.old, volumes)
}
