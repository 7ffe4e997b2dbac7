package rollout

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// clusterUpdate takes the replicas of a cluster through their steps, in an order that keeps the cluster available.
type clusterUpdate struct{ *run }

func clusterOf(r *run) clusterUpdate { return clusterUpdate{r} }

// form creates a new cluster.
func (c clusterUpdate) form(ctx context.Context) error {
	if err := c.joinTogether(ctx, func(*replica) bool { return true }); err != nil {
		return err
	}
	return c.forEachReplica(ctx, createParallel, plan.Create, c.takeForward)
}

// joinTogether creates the instances of the chosen new replicas, and waits until they are healthy. They join when all of them have an address.
func (c clusterUpdate) joinTogether(ctx context.Context, isChosen func(*replica) bool) error {
	err := c.forEachReplica(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error {
		if !isChosen(rep) {
			return nil
		}
		if err := c.takeThrough(ctx, rep, plan.Starting); err != nil {
			return err
		}
		if err := c.checker.AwaitAddress(ctx, &rep.next, rep.deadline); err != nil {
			return rep.failed(plan.StartInstance, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// Admit all of them first. A member of etcd restarts when it joins, and has no address meanwhile, so no other must be delayed then.
	for _, rep := range c.replicas {
		if rep.Action == plan.Create && isChosen(rep) {
			if err := admissionOf(c.run).admitNew(ctx, rep); err != nil {
				return rep.failed(plan.JoinCluster, err)
			}
		}
	}

	// All instances join at once, regardless of createParallel, because each may wait for the others.
	joining, all := errgroup.WithContext(ctx)
	for _, rep := range c.replicas {
		if rep.Action == plan.Create && isChosen(rep) {
			joining.Go(func() error { return c.takeThrough(all, rep, plan.Checking) })
		}
	}
	return joining.Wait()
}

// readyCluster does what must precede the steps of the individual members: it gives a cluster that lacks a leader the members that it waits for, and
// then changes the secrets.
func (c clusterUpdate) readyCluster(ctx context.Context) error {
	if c.members == nil || c.plan.Forming {
		return nil
	}
	resumes := func(rep *replica) bool { return c.members.Resumes(rep.Replica.Key) }
	if err := c.joinTogether(ctx, resumes); err != nil {
		return err
	}
	for _, rep := range c.replicas {
		if resumes(rep) {
			if err := c.takeAll(ctx, rep); err != nil {
				return err
			}
		}
	}

	if err := c.members.ChangeSecrets(ctx); err != nil {
		return c.partwayFailure("change the secrets", "", err)
	}
	return nil
}

// replaceMembers adds and replaces the members of a cluster, one at a time. It stops at the first replica that fails. Only that replica
// is rolled back; replicas that are already updated stay updated.
func (c clusterUpdate) replaceMembers(ctx context.Context) error {
	if c.plan.Forming {
		return c.form(ctx)
	}
	if err := c.members.RecheckSkew(ctx); err != nil {
		return c.partwayFailure("create new instances", "", err)
	}
	if key, err := c.members.ForgetDeleted(ctx); err != nil {
		return c.partwayFailure("remove replica "+key, "", err)
	}
	for _, rep := range c.replicas {
		if err := c.members.DeleteReplaced(ctx, rep.Discard); err != nil {
			return &stepError{doing: "delete the instances that an earlier apply replaced", err: err}
		}
		rep.Discard = nil
	}
	if err := c.forEachReplica(ctx, 1, plan.Create, c.takeAll); err != nil {
		return err
	}
	order, err := c.members.Order(ctx)
	if err != nil {
		return &stepError{doing: "determine the order in which to replace replicas", err: err}
	}
	for _, key := range order {
		if err := c.takeAll(ctx, c.replica(key)); err != nil {
			return err
		}
	}
	return c.repairClusterIndexes(ctx)
}

// retireMembers removes the replicas that are no longer configured, one at a time.
func (c clusterUpdate) retireMembers(ctx context.Context) error {
	for _, rep := range slices.DeleteFunc(slices.Clone(c.replicas), func(rep *replica) bool { return rep.Action != plan.Remove || rep.Current == nil }) {
		if err := c.members.Remove(c.withReplica(ctx, rep), rep.Current); err != nil {
			return c.partwayFailure("remove replica "+rep.Replica.Key, rep.Current.Name, err)
		}
	}
	c.members.EndElection(ctx)
	if err := c.volumes.DeleteUnusedGenerations(ctx); err != nil {
		return c.partwayFailure("delete unused volumes of earlier applies", "", err)
	}
	return nil
}

// reportBrokenMembers returns an error if the apply has started members that can't replicate. It doesn't rebuild them, because the plan has not shown that.
func (c clusterUpdate) reportBrokenMembers() error {
	if len(c.broken) == 0 {
		return nil
	}
	f := c.partwayFailure("bring all members back into the cluster", "", errors.Join(c.broken...))
	f.Now, f.Advice = []string{"All other changes were made."}, "Apply again to rebuild them."
	return f
}
