package rollout

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// drainRemoved drains the replicas that are being removed, in parallel. It can't be cancelled once the run has created or replaced instances.
func (r *run) drainRemoved(ctx context.Context) error {
	if !r.plan.Has(plan.Remove) {
		return nil
	}
	if r.plan.Has(plan.Create, plan.Replace) {
		finishing, stop := retry.Detached(ctx, retry.CleanupLimit)
		defer stop()
		ctx = finishing
	}
	if err := context.Cause(ctx); err != nil {
		return r.stopped("remove replicas", "", explainCancel(err))
	}
	if err := r.switchToFirst(ctx); err != nil {
		return r.stopped("switch the endpoint to an instance", "", err)
	}
	if r.plan.Class.Rolls() {
		return nil // retireReplica drains cluster members, one at a time
	}
	var removed []*inventory.Instance
	for _, rep := range r.replicas {
		if rep.Action == plan.Remove && rep.Current != nil {
			removed = append(removed, rep.Current)
		}
	}
	if err := r.announcer.Announce(ctx, nil, removed); err != nil {
		return r.stopped("update the Apps that use this App as an upstream", "", err)
	}
	err := r.each(ctx, createParallel, plan.Remove, func(ctx context.Context, rep *replica) error {
		if rep.Current == nil {
			return nil
		}
		r.log(r.withReplica(ctx, rep), "drain "+rep.Current.Name, nil)
		r.yield(ctx, rep.Current)
		return r.drainer.Drain(ctx, rep.Current)
	})
	if err != nil {
		return r.stopped("drain the removed replicas", "", explainCancel(err))
	}
	return nil
}

// switchToFirst switches the endpoint to the first replica that keeps running after this apply.
func (r *run) switchToFirst(ctx context.Context) error {
	if r.want.Endpoint == nil {
		return nil
	}
	for _, rep := range r.replicas {
		i := rep.next.Seen
		if i == nil && (rep.Action == plan.Leave || rep.Action == plan.Update) {
			i = rep.Current
		}
		if i == nil || rep.Action == plan.Remove || rep.Action == plan.Skip {
			continue
		}
		if i.AddressFor(r.want.Endpoint.ListenAddress) == "" {
			if err := r.checker.See(ctx, &rep.next); err != nil {
				return err
			}
			i = rep.next.Seen
		}
		return r.endpoint.Switch(ctx, i)
	}
	return errors.New("no replica is running")
}

// retire deletes the instances that are no longer needed, even if the run is cancelled. If that fails, the App still works as configured, and
// the next apply finishes the cleanup.
func (r *run) retire(ctx context.Context) error {
	err := r.retireAll(ctx)
	var failure *Failure
	if !r.want.Prior.New || !errors.As(err, &failure) || errors.Is(err, lease.ErrLost) {
		return err
	}
	// A returned error would make Terraform taint and recreate the App.
	r.warn("Cleanup incomplete", "the App was created, but the provider could not %s: %s. The next apply that changes the App retries this.", failure.Doing, failure.Cause)
	return nil
}

func (r *run) retireAll(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for _, step := range []struct {
		doing string
		do    func(context.Context) error
	}{
		{"switch the endpoint to an instance", r.switchToFirst},
		{"mark the creation of the App as complete", func(ctx context.Context) error {
			return retry.WhileTemporary(ctx, r.Clock, func() error { return r.noteComplete(ctx) })
		}},
		{"remove former endpoints", r.endpoint.DeleteFormer},
		{"confirm the endpoint switch", func(ctx context.Context) error {
			if !r.endpoint.Switched() {
				return nil
			}
			return r.endpoint.Confirm(ctx)
		}},
		{"store the resource's arguments for a later import", r.noteArguments},
		{"update the Apps that use this App as an upstream", r.announceRemaining},
	} {
		if err := step.do(ctx); err != nil {
			return r.stopped(step.doing, "", err)
		}
	}
	var group errgroup.Group
	group.SetLimit(createParallel)
	var sets []*volume.Set
	for _, rep := range r.replicas {
		if r.plan.Class.Atomic() { // these replicas are independent of each other
			group.Go(func() error { return r.retireReplica(ctx, rep) })
		} else if err := r.retireReplica(ctx, rep); err != nil {
			return err
		}
		if rep.Action != plan.Skip && rep.Action != plan.Remove {
			sets = append(sets, rep.volumes)
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	sweep := func(ctx context.Context) error { return r.volumes.SweepCopies(ctx, sets) }
	if r.plan.Class.Rolls() {
		sweep = r.volumes.SweepGenerations
	}
	if err := sweep(ctx); err != nil {
		return r.stopped("delete unused volumes of earlier applies", "", err)
	}
	return nil
}

// retireReplica deletes the old instances and the snapshots of one replica.
func (r *run) retireReplica(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	ctx = r.withReplica(ctx, rep)
	doing := "remove replica " + rep.Replica.Key
	if r.plan.Class.Rolls() && rep.Action == plan.Remove && rep.Current != nil {
		if err := r.releaseMember(ctx, rep); err != nil {
			return r.stopped(doing, rep.next.Name, err)
		}
		// The instance is about to leave its cluster for good. Demote it to a candidate, so that it doesn't count as active if this apply is
		// interrupted and the user adds the replica back.
		demoted := map[string]string{app.KeyPhase: string(app.Candidate), app.KeyDemoted: "true"}
		if err := r.instances.Tag(ctx, rep.Current.Name, rep.Current.Description, demoted); err != nil {
			return r.stopped(doing, rep.Current.Name, err)
		}
	}
	if err := r.steps(ctx, rep); err != nil { // deletes the old instance
		f := r.failure(err)
		return r.stopped(f.Doing, f.Instance, f.Cause)
	}
	for _, i := range r.oldInstances(rep) {
		if err := r.retireInstance(ctx, rep, i); err != nil {
			return r.stopped("remove "+i.Name, i.Name, err)
		}
	}
	if rep.Action == plan.Skip || rep.Action == plan.Remove || r.plan.Class.Rolls() {
		return nil
	}
	if err := rep.volumes.PruneSnapshots(ctx, r.want.Rollout.KeepSnapshots, rep.Generation); err != nil {
		return r.stopped("remove the snapshots of "+rep.next.Name, rep.next.Name, err)
	}
	return nil
}

func (r *run) retireInstance(ctx context.Context, rep *replica, i *inventory.Instance) error {
	if rep.Action != plan.Remove {
		if err := r.drainer.Drain(ctx, i); err != nil {
			return err
		}
	} else if i.Suspended && rep.Current != nil && i.Name == rep.Current.Name { // undo changes of an interrupted recreate update
		if err := r.restoreFor(ctx, i, volume.UpdateSnapshot(i.Tags)); err != nil {
			return err
		}
	}
	if err := r.deleteSources(ctx, rep.volumes, i); err != nil {
		return err
	}
	return r.remove(ctx, rep.Replica.Key, i)
}

// oldInstances returns the replica's instances to delete at the end of a successful run.
func (r *run) oldInstances(rep *replica) []*inventory.Instance {
	var all []*inventory.Instance
	for _, i := range rep.Discard {
		if i.Tags.Phase != app.Candidate {
			all = append(all, i)
		}
	}
	if rep.Current != nil && (rep.Action == plan.Replace || rep.Action == plan.Remove) {
		old := *rep.Current
		old.Running = old.Running && rep.stopped.IsZero()
		all = append(all, &old)
	}
	return all
}

// announceRemaining makes dependent Apps stop using the instances that are about to be deleted. Cluster members that are being removed are
// left to releaseMember.
func (r *run) announceRemaining(ctx context.Context) error {
	var deleted []*inventory.Instance
	for _, rep := range r.replicas {
		if rep.Action != plan.Remove || !r.plan.Class.Rolls() {
			deleted = append(deleted, r.oldInstances(rep)...)
		}
	}
	if len(deleted) == 0 {
		r.announcer.AnnounceAll(ctx)
		return nil
	}
	return r.announcer.Announce(ctx, nil, deleted)
}

// noteArguments stores the resource's arguments in the tags of the first replica, for a later import. It does nothing if that replica gets a
// new instance, which is created with these tags. Arguments that are too long to store are empty, and remove the outdated tag.
func (r *run) noteArguments(ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.creates() {
			return nil
		}
		if rep.Action == plan.Remove || rep.Action == plan.Skip || rep.Current == nil {
			continue
		}
		if rep.Current.Config[app.KeyArguments] == r.want.Arguments {
			return nil
		}
		return r.instances.Tag(ctx, rep.Instance, rep.want.Spec.InPlace.Description, map[string]string{app.KeyArguments: r.want.Arguments})
	}
	return nil
}

// noteComplete tags the App as fully created.
func (r *run) noteComplete(ctx context.Context) error {
	for _, rep := range r.replicas {
		i := rep.next.Seen
		if i == nil {
			i = rep.Current
		}
		if i == nil || rep.Action == plan.Remove || rep.Action == plan.Skip || i.Config[app.KeyCreating] != "true" {
			continue
		}
		if err := r.instances.Tag(ctx, i.Name, rep.want.Spec.InPlace.Description, map[string]string{app.KeyCreating: "false"}); err != nil {
			return fmt.Errorf("could not update the provider's metadata on %s: %w", i.Name, err)
		}
	}
	return nil
}
