package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file has the stages of jointWithRestorePoint that act on data; procedure.go gives their order. It stops a group of Apps, takes one
// restore point of all their volumes, and writes a journal so that even a later apply can roll back. A rollback saves the failed version's data as
// another restore point, and then restores the volumes.
//
// g.joint.Point is the restore point that the rollout takes, and Target an earlier one that the user has asked to restore, or nil. Upstreams are the
// Apps outside the group, such as a database, whose data is part of the restore point. A build is an exact version of an image. Of a replica,
// rep.Current is the old instance and rep.next the new one. A run is the part of the rollout that concerns one App.

// prepareRestorePoint determines the volumes and upstreams of the group's restore point. It also finds the earlier one that the user has asked
// to restore, if any.
func prepareRestorePoint(g *group, ctx context.Context) (err error) {
	if !g.isJoint() { // the replicas are replaced one by one, so there is no restore point for the whole group
		return nil
	}
	if g.first().want.LeavesData() { // no data can change
		g.joint.Rollout = restore.WithoutPoint(plannedAppOf(g.first()).Owner())
		return nil
	}

	g.joint.Rollout, err = g.pointStore().Prepare(ctx, g.plannedApps())
	if err != nil {
		return g.unchangedFailure(nil, "prepare a restore point", err)
	}
	g.joint.Upstreams = slices.DeleteFunc(g.joint.Upstreams, func(a inventory.App) bool { return g.hasApp(a.Name) })

	return nil
}

// clearRestorePoint deletes any snapshots that an interrupted apply has left under the name of the new restore point.
func clearRestorePoint(g *group, ctx context.Context) error {
	return failedTo("prepare restore point "+g.joint.Point.Name, g.pointStore().Delete(ctx, g.joint.Point))
}

func startDowntimeClock(g *group, _ context.Context) error {
	g.joint.downtimeStart = g.Clock.Now()
	return nil
}

// adoptFiles moves writable files out of the old instances into volumes, and adds those volumes to the restore point.
func adoptFiles(r *run, ctx context.Context) error {
	return r.forEachReplica(ctx, 1, plan.Replace, func(ctx context.Context, rep *replica) error {
		volumes, err := rep.volumes.AdoptFiles(ctx, rep.Current)
		for _, v := range volumes {
			r.group.joint.Point.Include(r.want.App, v)
		}
		return failedTo("move its writable files to volumes", err)
	})
}

// takeRestorePoint stops the Apps in g.joint.Upstreams, takes the restore point and writes the journal. If the request names an earlier restore point, it then
// restores that data.
func takeRestorePoint(g *group, ctx context.Context) (err error) {
	points := g.pointStore()

	// step logs and runs one step, unless an earlier step has failed or the apply is cancelled. A running step is not interrupted, because the
	// server would continue with it, and a rollback must not overlap with that.
	step := func(text string, fields map[string]any, do func(context.Context) error) {
		if err == nil {
			err = failedTo(text, retry.ExplainCancel(context.Cause(ctx)))
		}
		if err == nil {
			g.log(ctx, text, fields)
			err = failedTo(text, uninterrupted(ctx, do))
		}
	}

	for _, a := range slices.Backward(g.joint.Upstreams) {
		step("stop upstream App "+a.Name, app.StepLogFields(), func(ctx context.Context) error { return points.Stop(ctx, a) })
	}
	for _, n := range g.newInstances() {
		if n.rep.Action == plan.Replace && nextImage(n.run).DiffersFrom(n.rep.Current) {
			g.joint.Point.SetNextImage(n.run.appName, nextImage(n.run)) // record the image to which the App switches after the restore point
		}
	}
	g.recordInheritedBuilds()

	existing, added := g.instanceNames()
	var logFields map[string]any
	if len(existing) > 0 { // don't show this step for a new stack, where the user expects no restore point
		logFields = app.StepLogFields()
	}
	step("take restore point "+g.joint.Point.Name, logFields, func(ctx context.Context) error {
		// TakeBeside freezes the instances that keep running. It reuses the snapshots that were taken early, unless an instance has run since.
		return points.TakeBeside(ctx, g.joint.Point, g.volumeUsers(), g.joint.earlySnapshots.result())
	})

	// The journal is stored on the instance that starts first, so that an upstream has it even if the App's own node is offline.
	step("record how to return to restore point "+g.joint.Point.Name, nil, func(ctx context.Context) error {
		journal := g.journal()
		journal.Disks = g.joint.disksToReset
		g.joint.mayHaveJournal = true
		g.joint.mayHaveRunOnData.Store(journal.IsDataInUse) // IsDataInUse: an instance keeps running on the data
		firstToStart := append(existing, added...)[0]
		return points.OpenJournal(ctx, firstToStart, journal)
	})
	if g.joint.Target != nil {
		step("restore the data from restore point "+g.joint.Target.Name, app.StepLogFields(), func(ctx context.Context) error {
			return points.Restore(ctx, *g.joint.Target, g.joint.VolumesToRestore)
		})
	}
	return err
}

// recordInheritedBuilds handles Apps that have no instance but start on existing data. If any of them gets a different build, it records in the
// restore point which builds last ran on their data. want.LastRan holds that build for each replica that has such data.
func (g *group) recordInheritedBuilds() {
	inheriting := slices.DeleteFunc(g.newInstances(), func(n newInstance) bool {
		_, known := n.run.want.LastRan[n.rep.Replica.Key]
		return !known || g.joint.Point.Has(n.run.appName)
	})
	if !slices.ContainsFunc(inheriting, func(n newInstance) bool { return n.run.changesBuild(n.rep) }) {
		return
	}

	for _, n := range inheriting {
		g.joint.Point.AddInheritedApp(n.run.appName, n.run.want.LastRan[n.rep.Replica.Key])
		if n.run.changesBuild(n.rep) {
			g.joint.Point.SetNextImage(n.run.appName, nextImage(n.run))
		}
	}
}

// changesBuild reports whether a replica's new instance starts on data that a different build of the image has last used.
func (r *run) changesBuild(rep *replica) bool {
	last, known := r.want.LastRan[rep.Replica.Key]
	return known && !last.Is(r.image.Fingerprint, r.image.Digest)
}

// instanceNames returns the names of the existing instances that the rollout stops, and of the new instances that it adds without replacing any.
// Both lists are in start order.
func (g *group) instanceNames() (existing, added []string) {
	for _, a := range g.joint.Upstreams {
		for _, key := range a.Keys() {
			existing = append(existing, a.Replicas[key].Active.Name)
		}
	}
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Current != nil && !r.keepsRunning {
				existing = append(existing, rep.Current.Name)
			} else if rep.Current == nil && rep.Creates() {
				added = append(added, rep.next.Name)
			}
		}
	}
	return existing, added
}

// volumeUsers returns the stopped and the running instances that use the volumes of the restore point.
func (g *group) volumeUsers() (u restore.Users) {
	u.Stopped, _ = g.instanceNames()
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Current != nil && r.keepsRunning && len(r.want.App.Volumes) > 0 {
				u.Running = append(u.Running, rep.Current.Name)
			}
		}
	}
	return u
}

// journal returns the record from which this or a later apply can roll back the group's data.
func (g *group) journal() restore.Journal {
	j := restore.Journal{Point: g.joint.Point, RolloutID: g.rolloutID, Images: map[string]string{}, IsDataInUse: len(g.volumeUsers().Running) > 0}
	for _, a := range g.joint.Upstreams {
		j.Apps = append(j.Apps, a.Name)
	}
	for _, r := range g.runs {
		j.Apps = append(j.Apps, r.appName)
		j.Images[r.appName] = r.want.App.Image
		j.HasOldInstances = j.HasOldInstances || r.plan.Has(plan.Replace)
	}
	return j
}

// copyFolders copies the files of the App's configured folders into their volumes. It runs before any instance starts, because Apps may share a
// volume.
func copyFolders(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if !rep.Creates() {
			continue
		}
		if err := rep.volumes.CopyFolders(ctx); err != nil {
			return failedTo("copy the files of its folders", err)
		}
	}
	return nil
}

// shareVolumes makes the App's volumes usable by instances whose user IDs map to different IDs on the server. This requires those instances to be
// stopped. It runs after the restore point is taken, so that a rollback undoes it.
func shareVolumes(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Action == plan.Remove || r.keepsRunning || !r.group.mayMixUserIDs() {
			continue
		}
		if err := rep.volumes.ShareAcrossIDs(ctx); err != nil {
			return failedTo("prepare its volumes", err)
		}
	}
	return nil
}

// mayMixUserIDs reports whether the group's old and new instances may map their user IDs to different IDs on the server.
func (g *group) mayMixUserIDs() bool {
	return slices.ContainsFunc(g.runs, func(r *run) bool {
		return slices.ContainsFunc(r.plan.Tasks, func(t plan.Task) bool {
			spec := r.plan.Rendered[t.Replica.Key].Spec
			config, _ := r.site.Expand(spec)
			oldMayDiffer := t.Current != nil && (volume.HasOwnIDs(t.Current.Config) || !slices.Equal(t.Current.Profiles, spec.Profiles))
			return volume.HasOwnIDs(config) || oldMayDiffer
		})
	})
}

// closeJournal removes the journal of a committed rollout. It must run before any instance is deleted.
func closeJournal(g *group, ctx context.Context) error {
	err := uninterrupted(ctx, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, g.Clock, func() error { return g.pointStore().CloseJournal(ctx, g.appName) })
	})
	if err != nil {
		return g.partwayFailure("record the end of the rollout", "", err)
	}
	return nil
}

// preserveFailedData records in the journal that the rollback must save the current data as a restore point, if any instance has run on that data.
// The user may have let clients in early, and even a version without clients can have fetched something that exists nowhere else, such as mail.
func preserveFailedData(b *groupRollback, ctx context.Context) error {
	// The data is saved unless no instance has run on it, the user has set keep_failed_data = false, or the failed version has run on a copy on
	// another node, which is kept anyway. Served says that clients may have reached that version, and Joint that a journal restores the data.
	failed := restore.FailedRun{
		HasRun: b.joint.mayHaveRunOnData.Load(), UserDiscards: b.first().want.Rollout.DiscardsFailedData, Served: true, Joint: true,
		Inherited: b.joint.HasNoInstances, // no App had an instance, so any existing data was left by a deleted App or stack
	}
	if restore.DecideFailedData(failed) != restore.SaveFailedData {
		return nil
	}

	var failing []restore.Failing
	for _, n := range b.newInstances() {
		next, err := n.startedInstance(ctx)
		if err != nil {
			return b.notBegun(err)
		}
		if next == nil {
			continue
		}

		failed.OnOtherNode = runsOnCopiedVolumes(next, n.rep.planned.Current)
		if restore.DecideFailedData(failed) != restore.SaveFailedData {
			return nil
		}
		failing = append(failing, restore.Failing{Change: plannedAppOf(n.run), Instance: next, Volumes: n.rep.volumes})
	}

	// p describes the restore point for the failed data. RecordServed only notes it in the journal, and restoreVolumes takes it.
	p := b.pointStore().AfterFailure(b.joint.Point, failing...)
	if b.joint.HasNoInstances { // save only the volumes that existed before, because a failed creation deletes the others
		p.Volumes = b.joint.PriorVolumes
	}
	if len(p.Volumes) == 0 {
		return nil
	}

	b.joint.failedDataPoint = p.Name
	return b.notBegun(retry.WhileTemporary(ctx, b.Clock, func() error { return b.pointStore().RecordServed(ctx, b.appName, p) }))
}

// startedInstance returns the new instance if it may have run, and otherwise nil. It reads the instance from the server if the rollout ended before
// the first health check, or between two starts. It returns nil for an instance on an offline node, where a rollback can't delete a volume either.
func (n newInstance) startedInstance(ctx context.Context) (next *inventory.Instance, err error) {
	if n.rep.next.Seen != nil || !n.rep.mayHaveRun() { // Seen is the instance as a health check has last read it
		return n.rep.next.Seen, nil
	}

	err = retry.WhileTemporary(ctx, n.run.Clock, func() (err error) {
		next, err = n.run.reader().Instance(ctx, n.run.appName, n.rep.next.Name)
		if errors.Is(err, inventory.ErrOffline) {
			return nil
		}
		return err
	})
	return next, err
}

// restoreVolumes resets all volumes to the restore point during a rollback, if the journal shows that they may have changed.
func restoreVolumes(b *groupRollback, ctx context.Context) error {
	var restored restore.Outcome
	err := retry.WhileTemporary(ctx, b.Clock, func() error {
		// KeepNoted saves the current data first only if preserveFailedData has asked for that.
		done, err := b.pointStore().Resolve(ctx, b.appName, restore.KeepNoted)
		if done.Restored != nil { // a retry may find the journal closed
			restored = done
		}
		return err
	})

	// b.reason is the Failure that the user will see. Its Now describes the state in which the rollback leaves the Apps.
	switch f := b.reason; {
	case err != nil && !errors.Is(err, lease.ErrLost):
		f.Kind, f.Advice = ErrRollbackFailed, adviceOnRestore(err)
		f.Now = append(f.Now, fmt.Sprintf("The data could not be returned to restore point %s: %s.", b.joint.Point.Name, err),
			"The old version was not started on this data. The restore point is kept, and the next apply continues the rollback.")
		return f
	case err == nil && len(restored.Restored) > 0:
		f.Now = append(f.Now, b.dataTexts(restored)...)
		b.joint.dataRestored = true
	}
	return err
}

// deleteRestorePoint deletes the restore point at the end of a rollback. A failure is only logged.
func deleteRestorePoint(b *groupRollback, ctx context.Context) error {
	if err := b.pointStore().Delete(ctx, b.joint.Point); err != nil {
		b.log(ctx, "could not delete restore point "+b.joint.Point.Name+"; the next apply does", map[string]any{"error": err.Error()})
	}
	return nil
}
