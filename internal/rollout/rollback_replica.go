package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

type undoStep func(*run, context.Context, *replica) error

// The steps of a replica's rollback. undoSteps chooses the list.
var (
	undoCreation  = []undoStep{(*run).withdrawNew, (*run).switchElsewhere, (*run).restoreFound, (*run).deleteNew}
	undoCandidate = []undoStep{(*run).yieldNew, (*run).deleteNew}
	undoPromoted  = []undoStep{(*run).demoteServing, (*run).startOld, (*run).announceOld, (*run).switchBack, (*run).yieldNew, (*run).drainNew, (*run).stopDrained, (*run).deleteNew}
	undoMember    = []undoStep{(*run).demotePromoted, (*run).handBack, (*run).switchBack, (*run).yieldNew, (*run).drainNew, (*run).leaveNew, (*run).stopDrained, (*run).withdrawNew, (*run).deleteNew}
	undoRecreate  = []undoStep{(*run).demotePromoted, (*run).forgetCopies, (*run).withdrawNew, (*run).deleteNewInstance, (*run).resumeOld, (*run).switchToOld, (*run).deleteCopies, (*run).deleteNew, (*run).deleteSnapshots}
)

func (r *run) undoSteps(rep *replica) []undoStep {
	switch {
	case r.plan.Class.Rolls():
		return undoMember
	case rep.Current == nil:
		return undoCreation
	case r.plan.Class == app.ExclusiveHolder, r.plan.StableNames && !rep.stopped.IsZero():
		return undoRecreate
	case rep.stage >= promoted:
		return undoPromoted
	}
	return undoCandidate
}

// undo rolls back one replica. If a step fails, the next call continues with that step. Repeating earlier steps
// could stop an old instance that already serves again.
func (r *run) undo(ctx context.Context, rep *replica) error {
	ctx = r.withReplica(ctx, rep)
	if rep.undo == nil {
		rep.undo = r.undoSteps(rep)
		if rep.Current != nil && rep.stopped.IsZero() {
			r.announcer.ByTags(rep.Current.Name) // the old instance still serves, so other Apps can use it
		}
	}
	for len(rep.undo) > 0 {
		if err := rep.undo[0](r, ctx, rep); err != nil {
			return err
		}
		rep.undo = rep.undo[1:]
	}
	return nil
}

// demote tags the new instance as a candidate again. If the rollback is interrupted before deleting it, the next apply won't mistake it for
// the active instance.
func (r *run) demote(ctx context.Context, rep *replica) error {
	tags := rep.phaseConfig(app.Candidate, r.site.Boot)
	tags[app.KeyDemoted] = "true"
	err := r.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, tags)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("update the provider's metadata on %s: %w", rep.next.Name, err)
	}
	return nil
}

func (r *run) demotePromoted(ctx context.Context, rep *replica) error {
	if rep.stage < promoted || rep.Current == nil {
		return nil
	}
	return r.demote(ctx, rep)
}

// demoteServing is like demote, but dependent Apps keep using the new instance until the old instance serves again.
func (r *run) demoteServing(ctx context.Context, rep *replica) error {
	if rep.next.Seen != nil {
		r.announcer.Include(rep.next.Seen)
	}
	return r.demote(ctx, rep)
}

// startOld starts an old instance that was stopped, and waits until it is healthy.
func (r *run) startOld(ctx context.Context, rep *replica) error {
	if rep.stopped.IsZero() {
		return nil
	}
	now, _, err := r.restart(ctx, r.want.AppOf(rep.Replica.Key), rep.Current, 0, r.rollbackLimit())
	if err == nil {
		rep.Current = now
	}
	return err
}

// oldApp returns the App with its previous settings, if they are known.
func (r *run) oldApp(key string) renderer.App {
	a := r.want.AppOf(key)
	if r.want.Prior.Config != nil {
		was := r.want.Prior.Config.AppOf(key)
		a.Params, a.Environment, a.Health = was.Params, was.Environment, was.Health // secrets are write-only, so their old values are unknown
	}
	return a
}

// announceOld switches other Apps back to the old instance before the new one is deleted.
func (r *run) announceOld(ctx context.Context, rep *replica) error {
	r.announcer.ByTags(rep.Current.Name)
	var out []*inventory.Instance
	if rep.next.Seen != nil {
		out = append(out, rep.next.Seen)
	}
	if err := r.announcer.Announce(ctx, nil, out); err != nil {
		return fmt.Errorf("could not switch dependent Apps back to %s: %w", rep.Current.Name, err)
	}
	return nil
}

// switchBack switches the endpoint from the new instance back to the old one.
func (r *run) switchBack(ctx context.Context, rep *replica) error {
	if rep.Current == nil || rep.next.Seen == nil || rep.stage < promoted {
		return nil
	}
	if err := r.endpoint.Follow(ctx, rep.next.Seen, rep.Current); err != nil {
		return fmt.Errorf("could not switch the endpoint back to %s: %w", rep.Current.Name, err)
	}
	return nil
}

// yieldNew makes the new instance release resources that the old instance needs, such as a virtual IP address.
func (r *run) yieldNew(ctx context.Context, rep *replica) error {
	if rep.Current != nil && (rep.promotedByType || rep.Candidate != nil || rep.stage >= promoted) {
		r.yield(ctx, rep.next.Seen)
	}
	return nil
}

// yield makes an instance release shared resources, such as a virtual IP address.
func (r *run) yield(ctx context.Context, i *inventory.Instance) {
	yielder, ok := r.kind.(renderer.Yielder)
	if !ok || i == nil || !i.Running {
		return
	}
	// If this fails, the instance releases the resources only when it stops, which interrupts traffic briefly.
	if err := yielder.Yield(ctx, r.instances, r.want.App, i.Name); err != nil {
		r.log(ctx, "could not release the VRRP address before stopping the instance", map[string]any{"instance": i.Name, "error": err.Error()})
	}
}

// drainNew drains the new instance if it has taken over from an old one.
func (r *run) drainNew(ctx context.Context, rep *replica) error {
	if rep.Current == nil || rep.next.Seen == nil || rep.stage < promoted {
		return nil
	}
	if err := r.drainer.Drain(ctx, rep.next.Seen); err != nil {
		return fmt.Errorf("could not drain %s: %w", rep.next.Name, err)
	}
	return nil
}

// stopDrained stops the instance that drainNew drained.
func (r *run) stopDrained(ctx context.Context, rep *replica) error {
	if rep.Current == nil || rep.next.Seen == nil || rep.stage < promoted {
		return nil
	}
	if err := r.instances.Stop(ctx, rep.next.Name, r.want.App.VM); err != nil {
		return fmt.Errorf("could not stop %s: %w", rep.next.Name, err)
	}
	return nil
}

// withdrawNew makes other Apps stop using a promoted new instance.
func (r *run) withdrawNew(ctx context.Context, rep *replica) error {
	if rep.stage < promoted || rep.next.Seen == nil || rep.Current != nil && r.plan.Class.Rolls() {
		return nil
	}
	if err := r.announcer.Announce(ctx, nil, []*inventory.Instance{rep.next.Seen}); err != nil {
		r.warn("Upstream addresses not updated", "could not %s. Instance %s is deleted anyway. If other Apps keep its address, their next plan shows what to update.", err, rep.next.Name)
	}
	return nil
}

// switchElsewhere switches the endpoint to another replica and drains the new instance, before the rollback deletes it.
func (r *run) switchElsewhere(ctx context.Context, rep *replica) error {
	leaving := rep.next.Seen
	if leaving == nil {
		leaving = rep.Candidate
	}
	if r.createsApp() || leaving == nil || rep.foreign {
		return nil
	}
	leads, err := r.endpoint.LeadsTo(ctx, leaving)
	if err != nil {
		return fmt.Errorf("could not read the endpoint before %s is deleted: %w", leaving.Name, err)
	}
	if leads {
		to, err := r.remaining(ctx, rep)
		if err != nil || to == nil {
			return err
		}
		rep.served = true // a retry finds the endpoint already switched, but still has to drain the instance
		if err := r.endpoint.Follow(ctx, leaving, to); err != nil {
			return fmt.Errorf("could not switch the endpoint to %s: %w", to.Name, err)
		}
	}
	if !rep.served {
		return nil
	}
	if err := r.drainer.Drain(ctx, leaving); err != nil {
		return fmt.Errorf("could not drain %s: %w", leaving.Name, err)
	}
	return nil
}

// remaining returns a running instance that will survive the rollback and can take over rep's traffic, or nil if there is none.
func (r *run) remaining(ctx context.Context, rep *replica) (*inventory.Instance, error) {
	now, err := r.reader().List(ctx, r.want.App.Name)
	if err != nil {
		return nil, err
	}
	now.Keep(r.want.App.Type)
	deleted := map[string]bool{rep.Replica.Key: true}
	for _, other := range r.replicas {
		deleted[other.Replica.Key] = deleted[other.Replica.Key] || other.Current == nil && other.needsRollback()
	}
	for _, key := range now.Keys() {
		active := now.Replicas[key].Active
		if !deleted[key] && active != nil && active.Running && (r.want.Endpoint == nil || active.AddressFor(r.want.Endpoint.ListenAddress) != "") {
			return active, nil
		}
	}
	return nil, nil
}

// restoreFound restores pre-existing volumes from the snapshot taken before a new replica used them, unless the replica has served
// traffic. Call it before deleting the instance, whose tags tell the next apply the snapshot's name if this one is interrupted.
func (r *run) restoreFound(ctx context.Context, rep *replica) error {
	if rep.volumes.Found == "" || rep.foreign {
		return nil
	}
	if r.endpoint.Served(rep.next.Name) {
		if rep.volumes.HasOldData() {
			r.warn(dataKept, "replica %q received traffic before the rollback and may have changed data that was already in its volumes. These changes are kept. To get the previous data back, restore snapshot %s of its volumes before you apply again: the next apply deletes the snapshot.", rep.Replica.Key, rep.volumes.Found)
		}
		return nil
	}
	raw, err := r.instances.Find(ctx, rep.next.Name, rep.creation)
	if err != nil {
		return err
	}
	if raw != nil {
		if raw.Config[app.KeyRun] != rep.next.Run {
			return nil // the instance belongs to another apply
		}
		if err := r.instances.Kill(ctx, rep.next.Name); err != nil {
			return fmt.Errorf("could not stop %s: %w", rep.next.Name, err)
		}
	}
	return rep.volumes.RestoreFound(ctx)
}

// deleteNew deletes the new instance and the volumes that were created for it.
func (r *run) deleteNew(ctx context.Context, rep *replica) error {
	if err := r.deleteCreated(ctx, rep); err != nil {
		return err
	}
	return rep.volumes.Undo(ctx)
}

// deleteNewInstance deletes the new instance, but not its volumes. An undeletable instance is not an error: deleteCreated has freed its
// volumes and addresses, so the old instance can start.
func (r *run) deleteNewInstance(ctx context.Context, rep *replica) error {
	err := r.deleteCreated(ctx, rep)
	if r.instances.Undeletable(ctx, rep.next.Name, err) {
		return nil
	}
	return err
}

// deleteCreated deletes the instance that this apply has created. It does nothing if another instance has that name now. If the server refuses
// the deletion, deleteCreated frees the instance's volumes and addresses, and returns the server's error.
func (r *run) deleteCreated(ctx context.Context, rep *replica) error {
	if rep.foreign {
		return nil
	}
	raw, err := r.instances.Find(ctx, rep.next.Name, rep.creation)
	if err != nil || raw == nil {
		return err
	}
	tags, ours, err := app.ParseTags(raw.Config)
	if err != nil || !ours || tags.App != r.want.App.Name || tags.Generation != rep.Generation || raw.Config[app.KeyRun] != rep.next.Run {
		return nil
	}
	left := r.instances.Discard(ctx, rep.next.Name)
	if left != nil && r.instances.Undeletable(ctx, rep.next.Name, left) {
		if rep.next.Name, err = r.disable(ctx, rep, rep.next.Name); err != nil {
			return fmt.Errorf("%s. Detaching its volumes and addresses also failed: %w", left.Error(), err)
		}
	}
	return left
}

// forgetCopies tags copied volumes as unused. It ignores errors, because the volumes are deleted soon.
func (r *run) forgetCopies(ctx context.Context, rep *replica) error {
	_ = rep.volumes.SetCopyPhase(ctx, app.Candidate)
	return nil
}

// resumeOld restarts the old instance with its previous data and devices.
func (r *run) resumeOld(ctx context.Context, rep *replica) error {
	if rep.stopped.IsZero() && rep.Current.Running {
		rep.restored = rep.Current
		return nil
	}
	restored, since, err := r.resume(ctx, rep)
	if err != nil {
		return err
	}
	if !rep.stopped.IsZero() && !since.IsZero() {
		r.noteDowntime(rep, since.Sub(rep.stopped))
	}
	rep.restored = restored
	return nil
}

// switchToOld switches the endpoint to the restarted old instance, whose address may have changed.
func (r *run) switchToOld(ctx context.Context, rep *replica) error {
	defer r.announcer.ByTags(rep.restored.Name, rep.Instance)
	if rep.restored == rep.Current || !rep.restored.Running {
		return nil
	}
	if err := r.endpoint.Switch(ctx, rep.restored); err != nil {
		return fmt.Errorf("could not switch the endpoint back to %s: %w", rep.restored.Name, err)
	}
	return nil
}

func (r *run) deleteCopies(ctx context.Context, rep *replica) error {
	rep.volumes.DeleteCopies(ctx)
	return nil
}

func (r *run) deleteSnapshots(ctx context.Context, rep *replica) error {
	return rep.volumes.DeleteUpdateSnapshots(ctx, rep.Current)
}

// newMember returns the new instance, and whether a rollback has to remove it from its cluster.
func (r *run) newMember(ctx context.Context, rep *replica) (*inventory.Instance, bool, error) {
	if rep.foreign || r.forming {
		return nil, false, nil // the instance belongs to another apply, or the rollback deletes the whole cluster
	}
	raw, err := r.instances.Find(ctx, rep.next.Name, rep.creation)
	if err != nil || raw == nil {
		return nil, false, err
	}
	if rep.next.Seen != nil {
		return rep.next.Seen, true, nil
	}
	return &inventory.Instance{Name: rep.next.Name, Node: rep.node, Tags: app.Tags{Generation: rep.Generation}, Running: raw.Running()}, true, nil
}

// handBack makes the old instance the leader of its cluster again, and makes other Apps stop using the new instance.
func (r *run) handBack(ctx context.Context, rep *replica) error {
	next, ok, err := r.newMember(ctx, rep)
	if !ok {
		return err
	}
	// A candidate of an earlier apply may already be the leader.
	if rep.Current != nil && (rep.promotedByType || rep.Candidate != nil && r.plan.Class != app.QuorumMember) {
		r.announcer.Include(rep.Current)
		r.announcer.Include(next)
		if r.plan.Class == app.Asymmetric {
			if err := r.announcer.Announce(ctx, []*inventory.Instance{rep.Current}, nil); err != nil {
				return fmt.Errorf("could not switch dependent Apps back to %s: %w", rep.Current.Name, err)
			}
		}
		c, err := r.cluster(ctx, rep.Replica.Key, "")
		if err == nil {
			err = r.handOver(ctx, c, rep.next.Target(), peer(rep.Replica.Key, rep.Current))
		}
		if err != nil {
			return err
		}
	}
	if err := r.announcer.Announce(ctx, nil, []*inventory.Instance{next}); err != nil {
		return fmt.Errorf("could not make other Apps stop using %s: %w", next.Name, err)
	}
	if rep.Current == nil {
		return r.switchElsewhere(ctx, rep)
	}
	return nil
}

// leaveNew removes the new instance from its cluster. Drain the instance first: it can't serve after it has left.
func (r *run) leaveNew(ctx context.Context, rep *replica) error {
	next, ok, err := r.newMember(ctx, rep)
	if !ok {
		return err
	}
	return r.leave(ctx, rep.Replica.Key, next)
}
