package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// undo takes the steps of Back for one replica. A failed apply, the apply after an interrupted one, and a destroy all use it. They differ
// only in how they find the new instance, and in the fate of the old one.
type undo struct {
	*scope
	run   *run     // nil in a destroy
	rep   *replica // nil in a destroy
	task  plan.Task
	fate  plan.Disposition
	todo  []plan.Step
	set   *volume.Set
	found restore.Point // see replica.found

	// The instances as Incus shows them.
	old      *inventory.Instance // nil if the replica had none
	new      *inventory.Instance // nil if it was never created, or is gone
	taken    bool                // another apply or App has the new instance
	leftover bool                // an earlier apply has created the new instance

	// What Incus doesn't show.
	requested sentRequests
	written   bool // clients may have written to a new instance of this apply, whose data the rollback discards
	wasDown   bool // the old instance was stopped before the update, and didn't become healthy when the apply started it

	// What the steps have done.
	rerouted    bool   // another instance has the connections of the new instance
	resumed     bool   // the old instance was started again
	deleted     bool   // the new instance is deleted
	kept        string // name of the restore point with what the new instance has written
	undeletable bool   // the server refuses to delete the new instance, so it is disabled
	err         error
}

// sentRequests records the requests of an apply whose effect the instances don't show.
type sentRequests struct {
	creation  *instance.Creation // the server may still be creating the new instance
	start     bool               // the server may have started the new instance, although it has not said so
	stop      bool               // the old instance may still be stopping
	promotion bool               // the App type may have made the new instance the leader of its cluster
	reload    bool               // the instance may have loaded new files
	configure bool               // the instance may have new settings
}

// backActions maps each step of Back to its condition and its function.
var backActions = map[plan.Step]struct {
	needed func(*undo) bool
	do     func(*undo, context.Context) error
}{
	plan.Demote: {
		func(u *undo) bool {
			return u.new != nil && u.old != nil && (u.new.Promoted() || (u.fate == plan.Serves && u.set.Moves()))
		}, (*undo).demote,
	},
	plan.StartOld:       {func(u *undo) bool { return u.requested.stop || (u.served() && !u.old.Running()) }, (*undo).startOld},
	plan.AnnounceOld:    {func(u *undo) bool { return u.mayLead() && u.oldServes() }, (*undo).announceOld},
	plan.HandBack:       {(*undo).mayLead, (*undo).handBack},
	plan.RouteBack:      {(*undo).mayBeRouted, (*undo).routeBack},
	plan.WithdrawNew:    {(*undo).mayBeRouted, (*undo).withdrawNew},
	plan.DrainNew:       {func(u *undo) bool { return u.rerouted && u.new != nil && u.new.Running() }, (*undo).drainNew},
	plan.RemoveMember:   {(*undo).hasNew, (*undo).removeMember},
	plan.HaltNew:        {(*undo).hasNew, (*undo).haltNew},
	plan.KeepData:       {(*undo).keepsData, (*undo).keepData},
	plan.RestoreFound:   {func(u *undo) bool { return u.old == nil && !u.taken && u.found.Name != "" }, (*undo).restoreFound},
	plan.ReleaseNew:     {(*undo).hasNew, (*undo).releaseNew},
	plan.RestoreData:    {(*undo).oldWaits, (*undo).restoreData},
	plan.ResumeOld:      {func(u *undo) bool { return !u.oldServes() }, (*undo).resumeOld},
	plan.RouteToOld:     {func(u *undo) bool { return u.resumed }, (*undo).routeToOld},
	plan.DeleteSnapshot: {func(u *undo) bool { return len(u.old.Mounts) > 0 }, (*undo).deleteSnapshots},
	plan.DeleteNew:      {func(u *undo) bool { return (!u.deleted && u.new != nil) || u.set.HasNewVolumes() }, (*undo).deleteNew},
	plan.DeleteVolumes:  {(*undo).hasNew, (*undo).deleteVolumes},

	plan.ReloadPrevious:    {func(u *undo) bool { return u.requested.reload }, (*undo).reloadPrevious},
	plan.ConfigurePrevious: {func(u *undo) bool { return u.requested.configure }, (*undo).configurePrevious},
}

func (u *undo) hasNew() bool { return u.new != nil }

// served reports whether the new instance is or was promoted.
func (u *undo) served() bool { return u.new != nil && u.new.HasServed() }

// mayHaveServed also covers an instance whose history this apply doesn't know, or that was deleted by hand.
func (u *undo) mayHaveServed() bool { return u.served() || u.requested.promotion || u.leftover }

func (u *undo) mayBeRouted() bool { return !u.taken && (u.new != nil || u.requested.promotion) }

// mayLead reports whether the new instance may be the leader of its cluster.
func (u *undo) mayLead() bool {
	return u.new != nil && ((u.requested.promotion && u.old != nil) || (u.leftover && u.run.members.MayLead(u.new)))
}

func (u *undo) oldServes() bool { return u.old != nil && u.old.Running() && !u.requested.stop }

// oldWaits reports whether the old instance was stopped to make way for the new one.
func (u *undo) oldWaits() bool { return u.old != nil && (u.old.Suspended || u.requested.stop) }

// takeUpToRestart takes the steps that remove the new instance from the data and restore it.
func (u *undo) takeUpToRestart(ctx context.Context) error {
	return u.takeWhile(ctx, func() bool {
		return slices.Contains(u.todo, plan.ReleaseNew) || slices.Contains(u.todo, plan.RestoreData)
	})
}

// takeRest takes all remaining steps.
func (u *undo) takeRest(ctx context.Context) error {
	return u.takeWhile(ctx, func() bool { return len(u.todo) > 0 })
}

// takeWhile takes steps. After an error, the next call continues with the step that failed: repeating earlier steps could stop an old
// instance that already serves again.
func (u *undo) takeWhile(ctx context.Context, more func() bool) error {
	if u.run != nil {
		ctx = u.run.withReplica(ctx, u.rep)
	}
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

// leftoverUndos returns what undoes the work of interrupted applies on a replica: one undo for each candidate. Only the last one touches
// the old instance, and none does if the apply reuses another candidate.
func leftoverUndos(u undo, p plan.Plan, t plan.Task, fate func(candidate *inventory.Instance) plan.Disposition) []*undo {
	candidates := slices.DeleteFunc(slices.Clone(t.Discard), func(i *inventory.Instance) bool { return i.Tags.Phase != app.Candidate })
	if len(candidates) == 0 && t.Current != nil && t.Current.Suspended && t.Candidate == nil {
		candidates = append(candidates, nil)
	}
	var all []*undo
	for n, i := range candidates {
		one := u
		one.old = t.Current
		one.new = i
		one.leftover = true
		one.fate = fate(i)
		one.task, one.todo = plan.Task{Current: t.Current, Instance: t.Instance}, p.UndoSteps(t.Current, one.fate)
		if i != nil {
			one.task.Instance, one.found.Name = i.Name, i.Config[app.KeyFound]
		}
		if t.Candidate != nil || n < len(candidates)-1 {
			one.todo = slices.DeleteFunc(one.todo, plan.Step.IsOld)
		}
		all = append(all, &one)
	}
	return all
}

// see finds the instances of a replica that this apply has changed.
func (u *undo) see(seen inventory.App) error {
	rep := u.rep
	if slices.Contains(seen.Unreachable(), rep.next.Name) {
		return fmt.Errorf("could not read %s: %w", rep.next.Name, inventory.ErrOffline)
	}
	if rep.Current != nil {
		gone := *rep.Current
		gone.State = inventory.Stopped
		u.old = &gone
	}
	u.taken = seen.Taken[rep.next.Name]
	for _, i := range seen.Instances() {
		adopted := rep.Candidate != nil && i.Config[app.KeyRun] == rep.Candidate.Config[app.KeyRun]
		switch {
		case i.Tags.Replica != rep.Replica.Key:
		case i.Tags.Generation == rep.Generation && (i.Config[app.KeyRun] == rep.next.Run || adopted):
			u.new = i
		case i.Tags.Generation >= rep.Generation:
			u.taken = true
		case rep.Current != nil && i.Tags.Generation == rep.Current.Tags.Generation && i.Tags.Phase == app.Active:
			u.old = i
		}
	}
	u.taken = u.taken && u.new == nil
	return nil
}
