package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file rolls back a single replica. The plan lists the rollback's steps (plan.Steps.Back), and backActions maps each step to a function in
// undo_new.go or undo_old.go. A rollout can fail at any point, so each step has a condition that decides whether it is needed.
//
// The old instance is the replica's instance from before the update, and the new instance is the one that was to replace it. The new instance is a
// "candidate" until it is promoted, that is, put into service. A "leftover" is an instance that an earlier, interrupted apply has left behind.

// undo holds the state of one replica's rollback. It is used by a failed apply, and by the apply that cleans up after an interrupted one. They differ
// only in how they find the new instance, and in what becomes of the old one.
type undo struct {
	*run
	swap
	rep            *replica
	task           plan.Task
	oldDisposition plan.Disposition // what becomes of the old instance; plan.Serves returns it to service
	todo           []plan.Step      // the remaining steps
	volumeSet      *volume.Set      // the replica's volumes

	isNewForeign bool // new is nil, and an instance of another apply or App has its place and must be left alone
	oldWasDown   bool // the old instance was stopped before the update, and didn't become healthy when the apply started it

	// The results of the steps so far.
	isRerouted       bool   // traffic was switched from the new instance to another one
	isOldResumed     bool   // the old instance was started again
	isNewDeleted     bool   // the new instance is deleted
	failedDataPoint  string // name of the restore point that saves the data written by the new instance
	isNewUndeletable bool   // the server refuses to delete the new instance, so it is disabled
	err              error
}

// backActions maps each rollback step to the condition under which it is needed, and to the function that performs it.
var backActions = map[plan.Step]struct {
	needed func(*undo) bool
	do     func(*undo, context.Context) error
}{
	// Demote makes the new instance a candidate again after its promotion. It is also needed if the update has copied volumes to another pool or node
	// (Moves), so that these copies are marked as belonging to a candidate again.
	plan.Demote: {
		func(u *undo) bool {
			return u.new != nil && u.old != nil && (u.new.Promoted() || (u.oldDisposition == plan.Serves && u.volumeSet.Moves()))
		}, (*undo).demote,
	},
	plan.StartOld:       {func(u *undo) bool { return u.requested.stop || (u.newHasServed() && !u.old.Running()) }, (*undo).startOld},
	plan.AnnounceOld:    {func(u *undo) bool { return u.newMayLead() && u.oldServes() }, (*undo).announceOld},
	plan.HandBack:       {(*undo).newMayLead, (*undo).handBack},
	plan.RouteBack:      {(*undo).newMayGetTraffic, (*undo).routeBack},
	plan.WithdrawNew:    {(*undo).newMayGetTraffic, (*undo).withdrawNew},
	plan.DrainNew:       {func(u *undo) bool { return u.isRerouted && u.new != nil && u.new.Running() }, (*undo).drainNew},
	plan.RemoveMember:   {(*undo).hasNew, (*undo).removeMember},
	plan.HaltNew:        {(*undo).hasNew, (*undo).haltNew},
	plan.KeepData:       {(*undo).mustSaveFailedData, (*undo).saveFailedData},
	plan.RestoreFound:   {func(u *undo) bool { return u.old == nil && !u.isNewForeign && u.foundDataPoint.Name != "" }, (*undo).restoreFoundData},
	plan.ReleaseNew:     {(*undo).hasNew, (*undo).releaseNew},
	plan.RestoreData:    {(*undo).oldStoppedForNew, (*undo).restoreData},
	plan.ResumeOld:      {func(u *undo) bool { return !u.oldServes() }, (*undo).resumeOld},
	plan.RouteToOld:     {func(u *undo) bool { return u.isOldResumed }, (*undo).routeToOld},
	plan.DeleteSnapshot: {func(u *undo) bool { return len(u.old.Mounts) > 0 }, (*undo).deleteSnapshots},
	plan.DeleteNew:      {func(u *undo) bool { return (!u.isNewDeleted && u.new != nil) || u.volumeSet.HasNewVolumes() }, (*undo).deleteNew},
	plan.DeleteVolumes:  {(*undo).hasNew, (*undo).deleteVolumes},

	plan.ReloadPrevious:    {func(u *undo) bool { return u.requested.reload }, (*undo).reloadPrevious},
	plan.ConfigurePrevious: {func(u *undo) bool { return u.requested.configure }, (*undo).configurePrevious},
}

func (u *undo) hasNew() bool { return u.new != nil }

// newMayHaveServed reports whether the new instance may have been promoted. Unlike newHasServed, it is also true for an instance of an earlier
// apply, whose history is unknown, and for an instance that a user has deleted since its promotion.
func (u *undo) newMayHaveServed() bool {
	return u.newHasServed() || u.requested.promotion || u.isLeftover
}

// newMayGetTraffic reports whether traffic may be routed to the new instance.
func (u *undo) newMayGetTraffic() bool {
	return !u.isNewForeign && (u.new != nil || u.requested.promotion)
}

// newMayLead reports whether the new instance may be the leader of its cluster.
func (u *undo) newMayLead() bool {
	mayHaveTakenLead := u.requested.promotion && u.old != nil
	return u.new != nil && (mayHaveTakenLead || (u.isLeftover && u.members.MayLead(u.new)))
}

// runUntilRestart runs the steps that must precede the restart of the old instance: removing the new instance and restoring the data.
func (u *undo) runUntilRestart(ctx context.Context) error {
	return u.runWhile(ctx, func() bool {
		return slices.Contains(u.todo, plan.ReleaseNew) || slices.Contains(u.todo, plan.RestoreData)
	})
}

// runRemaining runs all remaining steps.
func (u *undo) runRemaining(ctx context.Context) error {
	return u.runWhile(ctx, func() bool { return len(u.todo) > 0 })
}

// runWhile runs steps as long as more returns true. After an error, the next call continues with the step that failed, because repeating earlier
// steps could stop an old instance that already serves again.
func (u *undo) runWhile(ctx context.Context, more func() bool) error {
	ctx = u.withReplica(ctx, u.rep)
	for ; more(); u.todo = u.todo[1:] {
		step := u.todo[0]
		if !backActions[step].needed(u) {
			continue
		}
		u.log(ctx, "roll back: "+step.Text(u.task), step.LogFields())
		if err := backActions[step].do(u, ctx); err != nil {
			return fmt.Errorf("could not %s: %w", step.Failure(u.task), err)
		}
	}
	return nil
}

// leftoverUndos returns the rollbacks that clean up after interrupted applies on one replica. Only the last one touches the old instance, and none
// does if this apply reuses another candidate.
func leftoverUndos(r *run, rep *replica) (all []*undo) {
	swaps := leftoverSwaps(rep.Task)
	for n, w := range swaps {
		w.userDiscards = r.want.Rollout.DiscardsFailedData
		u := &undo{run: r, swap: w, rep: rep, volumeSet: rep.volumes, task: plan.Task{Current: w.old, Instance: rep.Instance}}
		if w.new != nil {
			u.task.Instance = w.new.Name
		}

		u.oldDisposition = r.fateOfOld(rep, w.new)
		if u.oldDisposition == plan.Waits && r.group.needs(r) {
			u.oldDisposition = plan.Serves
		}
		u.todo = r.plan.UndoSteps(w.old, u.oldDisposition)
		if rep.Candidate != nil || n < len(swaps)-1 {
			u.todo = slices.DeleteFunc(u.todo, plan.Step.IsOld)
		}
		all = append(all, u)
	}
	return all
}

// findInstances sets u.old, u.new and u.isNewForeign from seen, the App as it was read after this apply failed.
func (u *undo) findInstances(seen inventory.App) error {
	rep := u.rep
	if slices.Contains(seen.Unreachable(), rep.next.Name) {
		return fmt.Errorf("could not read %s: %w", rep.next.Name, inventory.ErrOffline)
	}

	// If the old instance is missing from seen, it counts as stopped.
	if rep.Current != nil {
		gone := *rep.Current
		gone.State = inventory.Stopped
		u.old = &gone
	}

	// Each replacement increments a replica's generation; rep.Generation is that of the new instance. app.KeyRun names the apply that created an instance.
	u.isNewForeign = seen.Taken[rep.next.Name] // an unrelated instance has the new instance's name
	for _, i := range seen.Instances() {
		isReusedLeftover := rep.Candidate != nil && i.Config[app.KeyRun] == rep.Candidate.Config[app.KeyRun]
		switch {
		case i.Tags.Replica != rep.Replica.Key: // skip other replicas
		case i.Tags.Generation == rep.Generation && (i.Config[app.KeyRun] == rep.next.CreatedByRun || isReusedLeftover):
			u.new = i
		case i.Tags.Generation >= rep.Generation: // another apply has created it
			u.isNewForeign = true
		case rep.Current != nil && i.Tags.Generation == rep.Current.Tags.Generation && i.Tags.Phase == app.Active:
			u.old = i
		}
	}
	u.isNewForeign = u.isNewForeign && u.new == nil
	return nil
}
