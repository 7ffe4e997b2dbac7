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

// This file has the stages of the strategy recreate that act on data.

// readPoint reads what the restore point needs, and gives each App the image of the restore point that it returns to.
func readPoint(lead *run, ctx context.Context) (err error) {
	g := lead.group
	if !g.isJoint() {
		return nil
	}
	if lead.want.LeavesData() { // no data can change
		g.Rollout = restore.Without(restoreChange(lead).Owner())
		return nil
	}
	g.Rollout, err = lead.points().Prepare(ctx, g.changes())
	if err != nil {
		return lead.unchanged(nil, "prepare a restore point", err)
	}
	g.Upstreams = slices.DeleteFunc(g.Upstreams, func(a inventory.App) bool { return g.has(a.Name) })
	if g.Target == nil {
		return nil
	}
	for _, r := range g.runs {
		r.plan.RestorePoint = g.Target.Name
		if then, _ := g.Target.App(r.name); then.Image != "" && r.want.HasImage(then.Image) { // its tag may have moved since
			r.want.Expected.Fingerprint, r.want.Expected.Digest = then.Fingerprint, then.Digest
		}
	}
	return nil
}

// clearPoint deletes what an interrupted apply has left under the name of the restore point. It is the last stage before the downtime.
func clearPoint(r *run, ctx context.Context) error {
	err := r.points().Delete(ctx, r.group.Point)
	r.group.began = r.Clock.Now()
	return failedTo("prepare restore point "+r.group.Point.Name, err)
}

// adoptFiles moves files out of old instances into volumes, which then belong to the restore point.
func adoptFiles(r *run, ctx context.Context) error {
	return r.each(ctx, 1, plan.Replace, func(ctx context.Context, rep *replica) error {
		volumes, err := rep.volumes.AdoptFiles(ctx, rep.Current)
		for _, v := range volumes {
			r.group.Point.Include(r.want.App, v)
		}
		return failedTo("move its writable files to volumes", err)
	})
}

// takePoint stops the upstreams, takes the restore point, and changes the data if the rollout returns to another one.
func takePoint(r *run, ctx context.Context) (err error) {
	g, points := r.group, r.points()
	step := func(text string, fields map[string]any, do func(context.Context) error) {
		if err == nil {
			err = failedTo(text, retry.ExplainCancel(context.Cause(ctx)))
		}
		if err == nil {
			r.log(ctx, text, fields)
			err = failedTo(text, uninterrupted(ctx, do)) // the server would continue, and a rollback must not overlap with that
		}
	}
	for _, a := range slices.Backward(g.Upstreams) {
		step("stop upstream App "+a.Name, app.IsStep(), func(ctx context.Context) error { return points.Stop(ctx, a) })
	}
	for _, n := range g.newcomers() {
		if n.rep.Action == plan.Replace && nextImage(n.run).DiffersFrom(n.rep.Current) {
			g.Point.Leaves(n.run.name, nextImage(n.run))
		}
	}
	g.noteHeirs()
	existing, added := g.instances()
	var shown map[string]any
	if len(existing) > 0 { // a user expects none of a new stack
		shown = app.IsStep()
	}
	step("take restore point "+g.Point.Name, shown, func(ctx context.Context) error { return points.TakeBeside(ctx, g.Point, g.users(), g.early.result()) })
	// The journal is on the instance that starts first. An upstream then has it even if the App's own node is offline.
	step("record how to return to restore point "+g.Point.Name, nil, func(ctx context.Context) error {
		journal := g.journal()
		journal.Disks = g.disks
		g.journaled = true
		g.started.Store(journal.InUse)
		return points.Open(ctx, append(existing, added...)[0], journal)
	})
	if g.Target != nil {
		step("restore the data from restore point "+g.Target.Name, app.IsStep(), func(ctx context.Context) error {
			return points.Restore(ctx, *g.Target, g.Restores)
		})
	}
	return err
}

// noteHeirs adds the builds that have last run on the data of Apps without instances to the restore point, if any of them gets another one.
func (g *group) noteHeirs() {
	heirs := slices.DeleteFunc(g.newcomers(), func(n newcomer) bool {
		_, known := n.run.want.LastRan[n.rep.Replica.Key]
		return !known || g.Point.Has(n.run.name)
	})
	if !slices.ContainsFunc(heirs, func(n newcomer) bool { return n.run.changesBuild(n.rep) }) {
		return
	}

	for _, n := range heirs {
		g.Point.Inherits(n.run.name, n.run.want.LastRan[n.rep.Replica.Key])
		if n.run.changesBuild(n.rep) {
			g.Point.Leaves(n.run.name, nextImage(n.run))
		}
	}
}

// changesBuild reports whether the first instance of a replica starts on the data of another build.
func (r *run) changesBuild(rep *replica) bool {
	last, known := r.want.LastRan[rep.Replica.Key]
	return known && !last.Is(r.image.Fingerprint, r.image.Digest)
}

// instances returns the names of the instances that the rollout has stopped, and of the new ones that replace none, in the order in which they start.
func (g *group) instances() (existing, added []string) {
	for _, a := range g.Upstreams {
		for _, key := range a.Keys() {
			existing = append(existing, a.Replicas[key].Active.Name)
		}
	}
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Current != nil && !r.want.KeepsRunning {
				existing = append(existing, rep.Current.Name)
			} else if rep.Current == nil && rep.Creates() {
				added = append(added, rep.next.Name)
			}
		}
	}
	return existing, added
}

// users returns the instances that have the volumes of the restore point.
func (g *group) users() (u restore.Users) {
	u.Stopped, _ = g.instances()
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Current != nil && r.want.KeepsRunning && len(r.want.App.Volumes) > 0 {
				u.Running = append(u.Running, rep.Current.Name)
			}
		}
	}
	return u
}

func (g *group) journal() restore.Journal {
	j := restore.Journal{Point: g.Point, Group: g.pending, Images: map[string]string{}, InUse: len(g.users().Running) > 0}
	for _, a := range g.Upstreams {
		j.Apps = append(j.Apps, a.Name)
	}
	for _, r := range g.runs {
		j.Apps = append(j.Apps, r.name)
		j.Images[r.name] = r.want.App.Image
		j.Replaces = j.Replaces || r.plan.Has(plan.Replace)
	}
	return j
}

// copyFolders writes the files of folders into their volumes. It runs before any instance starts, because Apps may share a volume.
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

// shareVolumes runs while the instances that share volumes are stopped, and after the restore point, which undoes it.
func shareVolumes(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Action == plan.Remove || r.want.KeepsRunning || !r.group.mixesIDs() {
			continue
		}
		if err := rep.volumes.ShareAcrossIDs(ctx); err != nil {
			return failedTo("prepare its volumes", err)
		}
	}
	return nil
}

// mixesIDs reports whether the old and new instances may have different user IDs on the server.
func (g *group) mixesIDs() bool {
	return slices.ContainsFunc(g.runs, func(r *run) bool {
		return slices.ContainsFunc(r.plan.Tasks, func(t plan.Task) bool {
			spec := r.plan.Rendered[t.Replica.Key].Spec
			config, _ := r.site.Expand(spec)
			return volume.HasOwnIDs(config) || (t.Current != nil && (volume.HasOwnIDs(t.Current.Config) || !slices.Equal(t.Current.Profiles, spec.Profiles)))
		})
	})
}

// closeJournal must come before any instance is deleted.
func closeJournal(r *run, ctx context.Context) error {
	err := uninterrupted(ctx, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, r.Clock, func() error { return r.points().Close(ctx, r.name) })
	})
	if err != nil {
		return r.stopped("record the end of the rollout", "", err)
	}
	return nil
}

// keepIfWritten records that the rollback must keep the present data, if any instance has run on it. Closed ports don't keep clients away: a
// proxy on a shared network or a dependent App reaches a service as soon as it listens, also one that the update has only restarted.
func keepIfWritten(b *rollback, ctx context.Context) error {
	g := b.group
	failed := restore.FailedRun{
		HasRun: g.started.Load(), UserDiscards: b.want.Rollout.DiscardsFailedData, Inherited: g.Creates, Served: true, Joint: true,
	}
	if restore.DecideFailedData(failed) != restore.SaveFailedData {
		return nil
	}

	var failing []restore.Failing
	for _, n := range g.newcomers() {
		next, err := n.startedInstance(ctx)
		if err != nil {
			return b.notBegun(err)
		}
		if next == nil {
			continue
		}

		failed.OnOtherNode = hasCopies(next, n.rep.planned.Current)
		if restore.DecideFailedData(failed) != restore.SaveFailedData {
			return nil
		}
		failing = append(failing, restore.Failing{Change: restoreChange(n.run), Instance: next, Volumes: n.rep.volumes})
	}
	p := b.points().AfterFailure(g.Point, failing...)
	if g.Creates { // a failed creation deletes the volumes that it has created
		p.Volumes = g.Found
	}
	if len(p.Volumes) == 0 {
		return nil
	}
	g.kept = p.Name
	return b.notBegun(retry.WhileTemporary(ctx, b.Clock, func() error { return b.points().RecordServed(ctx, b.name, p) }))
}

// startedInstance returns the new instance if it may have run, also if the rollout has ended before its first check or between two of its starts.
// It returns nil for one on an offline node, where a rollback can't delete a volume either.
func (n newcomer) startedInstance(ctx context.Context) (next *inventory.Instance, err error) {
	if n.rep.next.Seen != nil || !n.rep.mayHaveRun() {
		return n.rep.next.Seen, nil
	}

	err = retry.WhileTemporary(ctx, n.run.Clock, func() (err error) {
		next, err = n.run.reader().Instance(ctx, n.run.name, n.rep.next.Name)
		if errors.Is(err, inventory.ErrOffline) {
			return nil
		}
		return err
	})
	return next, err
}

// restorePoint returns all volumes to the restore point, if the journal says that they may have left it.
func restorePoint(b *rollback, ctx context.Context) error {
	var restored restore.Outcome
	err := retry.WhileTemporary(ctx, b.Clock, func() error {
		done, err := b.points().Resolve(ctx, b.name, restore.KeepNoted)
		if done.Restored != nil { // a retry may find the journal closed
			restored = done
		}
		return err
	})
	switch f := b.reason; {
	case err != nil && !errors.Is(err, lease.ErrLost):
		f.Kind, f.Advice = ErrRollbackFailed, adviceOnRestore(err)
		f.Now = append(f.Now, fmt.Sprintf("The data could not be returned to restore point %s: %s.", b.group.Point.Name, err),
			"The old version was not started on this data. The restore point is kept, and the next apply continues the rollback.")
		return f
	case err == nil && len(restored.Restored) > 0:
		f.Now = append(f.Now, b.group.dataTexts(restored)...)
		b.group.restored = true
	}
	return err
}

func deletePoint(b *rollback, ctx context.Context) error {
	if err := b.points().Delete(ctx, b.group.Point); err != nil {
		b.log(ctx, "could not delete restore point "+b.group.Point.Name+"; the next apply does", map[string]any{"error": err.Error()})
	}
	return nil
}
