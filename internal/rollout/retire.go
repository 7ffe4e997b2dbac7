package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// commit deletes what the App no longer needs, and finishes the apply. If that fails, the App still works as configured, and the next apply
// finishes the cleanup.
func (r *run) commit(ctx context.Context) error {
	for _, rep := range r.replicas {
		_ = rep.promotion.resumeRestarts(ctx) // takeCommit tries again, and reports the error
	}
	if err := r.drainRemoved(ctx); err != nil {
		return err
	}
	err := r.retire(ctx)
	if err == nil {
		if cause := uninterrupted(ctx, r.router.Confirm); cause != nil {
			err = r.partwayFailure("remove the old instances from the endpoint", "", cause)
		}
	}
	if err == nil {
		err = admissionOf(r).closeControlPorts(ctx)
	}
	if failure := (*Failure)(nil); r.want.Prior.New && errors.As(err, &failure) && !errors.Is(err, lease.ErrLost) {
		// A returned error would make Terraform taint and recreate the App.
		r.warn("Cleanup incomplete", "the App was created, but the provider could not %s: %s. The next apply that changes the App retries this.",
			failure.Doing, failure.Cause)
	} else if err != nil {
		return err
	}
	if err := r.finishUpgrade(ctx); err != nil {
		return err
	}
	pageCheckOf(r).recordPages(ctx)
	if len(r.replicas) > 0 {
		r.router.WarnOfClosedTargets(ctx, r.replicas[0].next.Name)
	}
	r.arrangeBoot(ctx, r.seen)
	return clusterOf(r).reportBrokenMembers()
}

// drainRemoved drains the replicas that are being removed, in parallel. It can't be cancelled in a group, or if the run has new instances.
func (r *run) drainRemoved(ctx context.Context) error {
	if !r.plan.Has(plan.Remove) {
		return nil
	}
	if r.plan.Has(plan.Create, plan.Replace) || len(r.group.runs) > 1 {
		finishing, stop := retry.Detached(ctx, retry.CleanupTimeout)
		defer stop()
		ctx = finishing
	}
	if err := context.Cause(ctx); err != nil {
		return r.partwayFailure("remove replicas", "", retry.ExplainCancel(err))
	}
	if err := r.pointEndpointAtFirst(ctx); err != nil {
		return r.partwayFailure("switch the endpoint to an instance", "", err)
	}
	if r.plan.Order == plan.Members {
		return nil // retireMembers drains them, one at a time
	}
	if err := r.withdrawOld(ctx, true); err != nil {
		return r.partwayFailure("update the Apps that use this App as an upstream", "", err)
	}
	err := r.forEachReplica(ctx, createParallel, plan.Remove, func(ctx context.Context, rep *replica) error {
		if rep.Current == nil {
			return nil
		}
		r.log(r.withReplica(ctx, rep), "drain "+rep.Current.Name, nil)
		return r.router.Drain(ctx, rep.Current)
	})
	if err != nil {
		return r.partwayFailure("drain the removed replicas", "", retry.ExplainCancel(err))
	}
	return nil
}

// withdrawOld makes dependent Apps stop using the instances that are about to be deleted: those of the removed replicas, or of the others.
func (r *run) withdrawOld(ctx context.Context, removed bool) error {
	var all []*inventory.Instance
	for _, rep := range r.replicas {
		if removed == (rep.Action == plan.Remove) {
			all = append(all, rep.oldInstances()...)
		}
	}
	if len(all) == 0 {
		r.router.Announce(ctx)
		return nil
	}
	return r.router.Withdraw(ctx, all...)
}

// retire deletes the instances that are no longer needed, even if the run is cancelled.
func (r *run) retire(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	for _, step := range []struct {
		doing string
		do    func(context.Context) error
	}{
		{"switch the endpoint to an instance", r.pointEndpointAtFirst},
		{"tell the instances how to check themselves", r.commitWatches},
		{"mark the creation of the App as complete", func(ctx context.Context) error {
			return retry.WhileTemporary(ctx, r.Clock, func() error { return r.noteComplete(ctx) })
		}},
		{"complete the switch of the endpoint", r.router.Commit},
		{"store the resource's arguments for a later import", r.noteArguments},
		{"store the labels", listerOf(r).commitListing},
		{"update the Apps that use this App as an upstream", func(ctx context.Context) error { return r.withdrawOld(ctx, false) }},
	} {
		if err := step.do(ctx); err != nil {
			return r.partwayFailure(step.doing, "", err)
		}
	}
	if r.plan.Order == plan.Members {
		return clusterOf(r).retireMembers(ctx)
	}
	var retiring errgroup.Group
	retiring.SetLimit(createParallel)
	var sets []*volume.Set
	for _, rep := range r.replicas {
		retiring.Go(func() error { return r.retireReplica(ctx, rep) })
		if rep.Action != plan.Skip && rep.Action != plan.Remove {
			sets = append(sets, rep.volumes)
		}
	}
	if err := retiring.Wait(); err != nil {
		return err
	}
	if err := r.volumes.DeleteUnusedCopies(ctx, sets); err != nil {
		return r.partwayFailure("delete unused volumes of earlier applies", "", err)
	}
	return nil
}

// retireReplica deletes the old instances of one replica.
func (r *run) retireReplica(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(r.withReplica(ctx, rep), retry.CleanupTimeout)
	defer stop()
	if err := r.takeCommit(ctx, rep); err != nil {
		f := r.asFailure(err)
		return r.partwayFailure(f.Doing, f.Instance, f.Cause)
	}
	for _, i := range rep.oldInstances() {
		if err := r.retireInstance(ctx, rep, i); err != nil {
			return r.partwayFailure("remove "+i.Name, i.Name, err)
		}
	}
	return nil
}

// retireInstance deletes an instance that an earlier apply has replaced, or whose replica is removed.
func (r *run) retireInstance(ctx context.Context, rep *replica, i *inventory.Instance) error {
	if rep.Action != plan.Remove {
		if err := r.router.Drain(ctx, i); err != nil {
			return err
		}
	}
	return r.deleteWithSources(ctx, rep.volumes, i)
}

// oldInstances returns the replica's instances to delete at the end of a successful run.
func (rep *replica) oldInstances() []*inventory.Instance {
	var all []*inventory.Instance
	for _, i := range rep.Discard {
		if i.Tags.Phase != app.Candidate {
			all = append(all, i)
		}
	}
	if rep.Current != nil && (rep.Action == plan.Replace || rep.Action == plan.Remove) {
		all = append(all, rep.Current)
	}
	return all
}

// noteArguments stores the resource's arguments in the tags of the first replica, for a later import. It does nothing if that replica gets a
// new instance, which is created with these tags. Arguments that are too long to store are empty, and remove the outdated tag.
func (r *run) noteArguments(ctx context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() {
			return nil
		}
		if rep.Action == plan.Remove || rep.Action == plan.Skip || rep.Current == nil {
			continue
		}
		tags := map[string]string{app.KeyArguments: r.want.Arguments}
		if restored := rep.Current.Tags.Restored; restored != "" && restored != r.want.RestorePoint {
			tags[app.KeyRestored] = "" // from now on, that restore point acts again
		} else if rep.Current.Config[app.KeyArguments] == r.want.Arguments {
			return nil
		}
		return r.instances.Tag(ctx, rep.Instance, rep.want.Spec.InPlace.Description, tags)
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

// commitWatches writes the final monitoring tags to each serving instance. These tags are not part of any configuration hash, so changing the timing
// of the checks restarts nothing.
func (r *run) commitWatches(ctx context.Context) error {
	for _, rep := range r.replicas {
		i := rep.serving()
		if i == nil {
			continue
		}

		config := maps.Clone(i.Config)
		if port := rep.next.GivenUpPort; port != 0 {
			// The provider guessed a port for the health check, but the instance never listened on it, so the watch must not check it. The promotion
			// has recorded that in a tag, but i may have been read before that.
			config[app.KeyUnanswered] = strconv.Itoa(port)
		}
		m := monitoringOf(r)
		tags := m.tags(ctx, rep.next.App, config, m.committedWatchOf(ctx, rep.next.App, rep.want.Spec, config))
		maps.DeleteFunc(tags, func(key, value string) bool { return config[key] == value })
		if len(tags) == 0 {
			continue
		}
		err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.instances.Tag(ctx, i.Name, rep.want.Spec.InPlace.Description, tags) })
		if err != nil {
			return fmt.Errorf("%s: %w", i.Name, err)
		}
	}
	return nil
}
