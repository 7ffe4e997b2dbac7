package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// This file has the steps and the order for Apps whose instances form a cluster. Package members changes the membership itself.

// checkCluster returns an error if the replica's planned change is currently unsafe for the cluster.
func (r *run) checkCluster(ctx context.Context, rep *replica) error {
	if err := r.members.ToleratesNew(ctx, rep.Task); err != nil {
		return refusedError{err}
	}
	return nil
}

func (r *run) join(ctx context.Context, rep *replica) error {
	return r.joinCluster(ctx, rep.Replica.Key, &rep.next, rep.deadline)
}

// joinCluster waits until a started instance has an address, and makes it a member of the App's cluster. It does nothing if the
// App's instances don't form a cluster.
func (r *run) joinCluster(ctx context.Context, key string, s *health.Subject, deadline time.Time) error {
	if r.members == nil {
		return nil
	}
	if err := r.waitForAddress(ctx, s, deadline); err != nil {
		return err
	}
	return r.members.Join(ctx, key, s)
}

func (r *run) waitForAddress(ctx context.Context, s *health.Subject, deadline time.Time) error {
	gate := health.Gate{Deadline: deadline}
	err := health.Wait(ctx, r.Clock, &gate, health.Every(retry.CheckPause), func(ctx context.Context) error { return r.checker.HasAddress(ctx, s) })
	switch {
	case err == nil:
		return nil
	case health.IsTerminal(err):
		return gateError{err}
	case errors.Is(err, health.ErrTimeout):
		return gateError{health.WithLast(errors.New("the instance got no address in time"), gate.Last())}
	}
	return health.WithLast(explainCancel(err), gate.Last())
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

// recoverCluster starts the stopped members of a cluster that needs all of them to recover. Failures are only warnings, because the update
// may fix them. Later steps check the cluster before they change it.
func (r *run) recoverCluster(ctx context.Context) {
	start := func(ctx context.Context, t plan.Task, i *inventory.Instance) error {
		if i == t.Current && len(r.want.App.Upstreams) > 0 {
			r.router.TryRefresh(ctx, i) // the instance may read the addresses of its upstreams only when it starts
		}
		if err := r.instances.Start(ctx, i.Name); err != nil {
			return err
		}
		// Leave Running false if a later step will start the instance, so that the step still waits for it to become healthy.
		i.Running = i != t.Current || t.Action != plan.Start && !t.StartsFirst()
		return r.waitForAddress(ctx, &health.Subject{Name: i.Name, Started: true}, r.Clock.Now().Add(r.want.Rollout.HealthyDeadline))
	}
	for _, err := range r.members.Recover(ctx, start) {
		r.warn("Cluster recovery incomplete", "%s.", err)
	}
}

// form creates a new cluster. Its instances join when all of them have an address.
func (r *run) form(ctx context.Context) error {
	err := r.each(ctx, createParallel, plan.Create, func(ctx context.Context, rep *replica) error {
		if err := r.takeBefore(ctx, rep, plan.JoinCluster); err != nil {
			return err
		}
		if err := r.waitForAddress(ctx, &rep.next, rep.deadline); err != nil {
			return rep.failed(plan.StartInstance, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// All instances join at once, regardless of createParallel, because each may wait for the others.
	joining, all := errgroup.WithContext(ctx)
	for _, rep := range r.replicas {
		if rep.Action == plan.Create {
			joining.Go(func() error { return r.takeBefore(all, rep, plan.Promote) })
		}
	}
	if err := joining.Wait(); err != nil {
		return err
	}
	return r.each(ctx, createParallel, plan.Create, r.takeForward)
}

// replaceMembers adds and replaces the members of a cluster, one at a time. It stops at the first replica that fails. Only that replica
// is rolled back; replicas that are already updated stay updated.
func (r *run) replaceMembers(ctx context.Context) error {
	if r.plan.Forming {
		return r.form(ctx)
	}
	if err := r.members.RecheckSkew(ctx); err != nil {
		return r.stopped("create new instances", "", err)
	}
	if key, err := r.members.ForgetDeleted(ctx); err != nil {
		return r.stopped("remove replica "+key, "", err)
	}
	for _, rep := range r.replicas {
		if err := r.removeReplaced(ctx, rep); err != nil {
			return &stepError{doing: "delete the instances that an earlier apply replaced", err: err}
		}
	}
	if err := r.each(ctx, 1, plan.Create, r.takeAll); err != nil {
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
	return nil
}

// removeReplaced deletes the members that an earlier apply has replaced. One of them may still be the leader. Other changes must wait for
// this, because a cluster tolerates only one change at a time.
func (r *run) removeReplaced(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	for ; len(rep.Discard) > 0; rep.Discard = rep.Discard[1:] {
		i := rep.Discard[0]
		if i.Tags.Phase == app.Candidate {
			continue // deleted by undoLeftovers
		}
		if err := r.releaseMember(ctx, i, r.members.MayLead(i)); err != nil {
			return err
		}
		if err := r.deleteMember(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// releaseMember takes the connections away from a member, and if handOver is set, its leadership.
func (r *run) releaseMember(ctx context.Context, i *inventory.Instance, handOver bool) error {
	if handOver {
		if err := r.members.HandOver(ctx, i.Tags.Replica, i.Name); err != nil {
			return err
		}
	}
	if err := r.router.Withdraw(ctx, i); err != nil {
		return fmt.Errorf("could not update the Apps that use this App as an upstream: %w", err)
	}
	return r.router.Drain(ctx, i)
}

// deleteMember ends the membership of an instance, and deletes it with its volumes.
func (r *run) deleteMember(ctx context.Context, i *inventory.Instance) error {
	r.log(ctx, "remove "+i.Name+" from its cluster", nil)
	if err := r.members.Leave(ctx, i.Tags.Replica, i); err != nil {
		return fmt.Errorf("could not remove %s from the App's cluster: %w", i.Name, err)
	}
	if err := r.instances.Delete(ctx, i); err != nil {
		return err
	}
	return r.volumes.DeleteGeneration(ctx, i)
}

// retireMembers removes the replicas that are no longer configured, one at a time.
func (r *run) retireMembers(ctx context.Context) error {
	for _, rep := range slices.DeleteFunc(slices.Clone(r.replicas), func(rep *replica) bool { return rep.Action != plan.Remove || rep.Current == nil }) {
		if err := r.removeMember(ctx, rep); err != nil {
			return r.stopped("remove replica "+rep.Replica.Key, rep.Current.Name, err)
		}
	}
	if err := r.volumes.SweepGenerations(ctx); err != nil {
		return r.stopped("delete unused volumes of earlier applies", "", err)
	}
	return nil
}

func (r *run) removeMember(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(r.withReplica(ctx, rep), retry.CleanupLimit)
	defer stop()
	i := rep.Current
	if err := r.members.Tolerates(ctx, rep.Replica.Key, i.Name, renderer.StepRemove); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	if err := r.releaseMember(ctx, i, true); err != nil {
		return err
	}
	// The instance is about to leave its cluster for good. It must not count as active if this apply is interrupted and the user adds the
	// replica back.
	if err := r.instances.Demote(ctx, i, false); err != nil {
		return err
	}
	return r.deleteMember(ctx, i)
}
