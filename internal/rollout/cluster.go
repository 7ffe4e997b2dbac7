package rollout

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the steps and the order for Apps whose instances form a cluster. Package members changes the membership itself.

// checkCluster returns an error if the replica's planned change is currently unsafe for the cluster.
func (r *run) checkCluster(ctx context.Context, rep *replica) (err error) {
	if r.members.Resumes(rep.Replica.Key) { // the cluster is down, and waits for this replica
		return nil
	}
	if err := r.members.ToleratesNew(ctx, rep.Task); err != nil {
		return refusedError{err}
	}
	rep.hasOwnWrites, err = r.members.MayHaveOwnWrites(ctx, rep.Current)
	return err
}

// rebuildsTag returns the value of app.KeyRebuilds for the new instance of a replica.
func (r *run) rebuildsTag(rep *replica) string {
	switch {
	case r.members.Resumes(rep.Replica.Key):
		return rep.next.Name
	case rep.hasOwnWrites || (rep.Fault != nil && rep.Fault.KeepsVolumes):
		return rep.Current.Name
	}
	return ""
}

func (r *run) join(ctx context.Context, rep *replica) error {
	if r.members == nil {
		return nil
	}
	if err := r.admitNew(ctx, rep); err != nil {
		return err
	}
	return r.members.Join(ctx, rep.Replica.Key, &rep.next, rep.deadline)
}

func (r *run) announceNew(ctx context.Context, rep *replica) error {
	return r.router.Add(ctx, rep.next.Seen)
}

func (r *run) removeOldMember(ctx context.Context, rep *replica) error {
	return r.members.Leave(ctx, rep.Replica.Key, rep.Current)
}

func (r *run) deleteOldVolumes(ctx context.Context, rep *replica) error {
	return r.volumes.DeleteGeneration(ctx, rep.planned.Current)
}

// form creates a new cluster.
func (r *run) form(ctx context.Context) error {
	if err := r.joinTogether(ctx, func(*replica) bool { return true }); err != nil {
		return err
	}
	return r.forEachReplica(ctx, createParallel, plan.Create, r.takeForward)
}

// joinTogether creates the instances of the chosen new replicas, and waits until they are healthy. They join when all of them have an address.
func (r *run) joinTogether(ctx context.Context, isChosen func(*replica) bool) error {
	err := r.forEachReplica(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error {
		if !isChosen(rep) {
			return nil
		}
		if err := r.takeThrough(ctx, rep, plan.Starting); err != nil {
			return err
		}
		if err := r.checker.AwaitAddress(ctx, &rep.next, rep.deadline); err != nil {
			return rep.failed(plan.StartInstance, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Admit all of them first. A member of etcd restarts when it joins, and has no address meanwhile, so no other must be delayed then.
	for _, rep := range r.replicas {
		if rep.Action == plan.Create && isChosen(rep) {
			if err := r.admitNew(ctx, rep); err != nil {
				return rep.failed(plan.JoinCluster, err)
			}
		}
	}

	// All instances join at once, regardless of createParallel, because each may wait for the others.
	joining, all := errgroup.WithContext(ctx)
	for _, rep := range r.replicas {
		if rep.Action == plan.Create && isChosen(rep) {
			joining.Go(func() error { return r.takeThrough(all, rep, plan.Checking) })
		}
	}
	return joining.Wait()
}

// readyCluster does what must precede the steps of the individual members: it gives a cluster that lacks a leader the members that it waits for, and
// then changes the secrets.
func (r *run) readyCluster(ctx context.Context) error {
	if r.members == nil || r.plan.Forming {
		return nil
	}
	resumes := func(rep *replica) bool { return r.members.Resumes(rep.Replica.Key) }
	if err := r.joinTogether(ctx, resumes); err != nil {
		return err
	}
	for _, rep := range r.replicas {
		if resumes(rep) {
			if err := r.takeAll(ctx, rep); err != nil {
				return err
			}
		}
	}

	if err := r.members.ChangeSecrets(ctx); err != nil {
		return r.partwayFailure("change the secrets", "", err)
	}
	return nil
}

// replaceMembers adds and replaces the members of a cluster, one at a time. It stops at the first replica that fails. Only that replica
// is rolled back; replicas that are already updated stay updated.
func (r *run) replaceMembers(ctx context.Context) error {
	if r.plan.Forming {
		return r.form(ctx)
	}
	if err := r.members.RecheckSkew(ctx); err != nil {
		return r.partwayFailure("create new instances", "", err)
	}
	if key, err := r.members.ForgetDeleted(ctx); err != nil {
		return r.partwayFailure("remove replica "+key, "", err)
	}
	for _, rep := range r.replicas {
		if err := r.members.DeleteReplaced(ctx, rep.Discard); err != nil {
			return &stepError{doing: "delete the instances that an earlier apply replaced", err: err}
		}
		rep.Discard = nil
	}
	if err := r.forEachReplica(ctx, 1, plan.Create, r.takeAll); err != nil {
		return err
	}
	order, err := r.members.Order(ctx)
	if err != nil {
		return &stepError{doing: "determine the order in which to replace replicas", err: err}
	}
	for _, key := range order {
		if err := r.takeAll(ctx, r.replica(key)); err != nil {
			return err
		}
	}
	return r.repairClusterIndexes(ctx)
}

// retireMembers removes the replicas that are no longer configured, one at a time.
func (r *run) retireMembers(ctx context.Context) error {
	for _, rep := range slices.DeleteFunc(slices.Clone(r.replicas), func(rep *replica) bool { return rep.Action != plan.Remove || rep.Current == nil }) {
		if err := r.members.Remove(r.withReplica(ctx, rep), rep.Current); err != nil {
			return r.partwayFailure("remove replica "+rep.Replica.Key, rep.Current.Name, err)
		}
	}
	r.members.EndElection(ctx)
	if err := r.volumes.DeleteUnusedGenerations(ctx); err != nil {
		return r.partwayFailure("delete unused volumes of earlier applies", "", err)
	}
	return nil
}

// reportBrokenMembers returns an error if the apply has started members that can't replicate. It doesn't rebuild them, because the plan has not shown that.
func (r *run) reportBrokenMembers() error {
	if len(r.broken) == 0 {
		return nil
	}
	f := r.partwayFailure("bring all members back into the cluster", "", errors.Join(r.broken...))
	f.Now, f.Advice = []string{"All other changes were made."}, "Apply again to rebuild them."
	return f
}
