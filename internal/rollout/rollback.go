package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// rollBack undoes a failed rollout: replicas return to their old instances, and new instances are deleted. The returned Failure lists
// everything that could not be undone.
func (r *run) rollBack(ctx context.Context, cause error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	failure := r.failure(cause)
	failure.Output = r.lastOutput(ctx, failure.Instance)
	if rep := r.replicaOfNew(failure.Instance); rep != nil && (errors.Is(cause, ErrGate) || errors.Is(cause, ErrSettle)) {
		failure.Checks = rep.next.History.String()
	}
	if errors.Is(cause, ErrGate) {
		failure.Now = append(failure.Now, r.closedPort(ctx, failure.Instance, r.want.App.Health.Port())...)
		failure.Now = append(failure.Now, r.unwritableVolumes(ctx, failure.Instance)...)
	}
	if lost := r.lostLock(ctx); lost != nil && !errors.Is(cause, lease.ErrLost) {
		cause = errors.Join(lost, cause) // an error from the App type may not wrap lease.ErrLost
	}
	if errors.Is(cause, lease.ErrLost) {
		return r.lost(failure, cause)
	}
	if r.createsApp() && r.want.OnFailure == plan.Keep {
		return r.keepFailed(ctx, failure)
	}
	r.log(ctx, fmt.Sprintf("roll back: could not %s: %s", failure.Doing, failure.Cause), nil)
	var left []string
	if r.createsApp() && r.endpoint.MayExist() {
		if err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.endpoint.Delete(ctx) }); err != nil {
			left = append(left, fmt.Sprintf("The endpoint could not be removed: %s.", err))
		}
	}
	stuck := r.undoAll(ctx)
	if lost := errors.Join(slices.Collect(maps.Values(stuck))...); errors.Is(lost, lease.ErrLost) {
		return r.lost(failure, cause)
	}
	if r.endpoint.Switched() && !r.createsApp() {
		if err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.endpoint.Confirm(ctx) }); err != nil {
			left = append(left, fmt.Sprintf("The endpoint was switched back, but the server may not have applied the change: %s.", err))
		}
	}
	var deleted []string
	for _, rep := range slices.Backward(r.replicas) {
		switch err := stuck[rep]; {
		case err != nil && rep.restored != nil:
			left = append(left, fmt.Sprintf("Replica %q was restored (%s), but its rollback is incomplete: %s.", rep.Replica.Key, rep.restored.Name, err))
		case err != nil:
			left = append(left, fmt.Sprintf("Replica %q could not be rolled back: %s.", rep.Replica.Key, err))
		case rep.needsRollback() && !rep.foreign && (rep.restored == nil || rep.restored.Name != rep.next.Name):
			deleted = append(deleted, rep.next.Name)
		}
	}
	r.announcer.AnnounceAll(ctx)
	if len(left) > 0 {
		return r.incomplete(ctx, failure, left, stuck)
	}
	if r.createsApp() {
		failure.Now = append(failure.Now, "Everything that was created has been removed.")
		return failure
	}
	if settled := r.settledText(); len(settled) > 0 {
		failure.Now = append(failure.Now, settled...)
		failure.Advice = "Apply again to update the other replicas, or restore the previous version in the configuration."
		if !version.CanRollBack(r.plan.Versions, r.plan.To, r.plan.From) {
			failure.Advice = "Apply again to update the other replicas. The cluster can't return to the previous version."
		}
		return failure
	}
	if r.plan.Class.Rolls() && !slices.ContainsFunc(r.replicas, (*replica).needsRollback) {
		failure.Now, failure.Advice = append(failure.Now, "This apply has not added or replaced any instance."), fixAndApply
		return failure
	}
	failure.Kind = errors.Join(ErrRolledBack, failure.Kind)
	now := "All replicas run as before the update."
	if never := r.neverRan(); len(never) > 0 {
		now = fmt.Sprintf("The old instances were restored. The following instances were already stopped before the update and may not be healthy: %s.", inventory.Joined(never))
	} else if r.plan.Has(plan.Update) {
		now = "The new instances were deleted. Changes that were made in place were not undone."
	} else if len(deleted) > 0 {
		now = fmt.Sprintf("All replicas run as before the update. The provider deleted %s.", inventory.Joined(deleted))
	}
	failure.Now = append(failure.Now, now)
	for _, rep := range r.replicas {
		if r.plan.Strategy == plan.Recreate && rep.restored != nil && !rep.stopped.IsZero() && rep.volumes.HasOldData() {
			failure.Now = append(failure.Now, fmt.Sprintf("The volumes of %s have their data from before the update.", rep.restored.Name))
		}
	}
	return failure
}

// unwritableVolumes returns a hint for each volume that a new instance can't write to.
func (r *run) unwritableVolumes(ctx context.Context, instance string) []string {
	ctx, stop := context.WithTimeout(ctx, retry.CheckLimit)
	defer stop()
	for _, rep := range r.replicas {
		if rep.next.Name == instance && rep.next.Seen != nil {
			return rep.volumes.Unwritable(ctx, rep.next.Seen)
		}
	}
	return nil
}

// keepFailed keeps the instances of a failed create for debugging. If an instance started on existing data and never served traffic,
// keepFailed demotes it to a candidate. The run that later deletes the candidate then also restores the data.
func (r *run) keepFailed(ctx context.Context, failure *Failure) error {
	for _, rep := range r.replicas {
		if rep.volumes.Found == "" || r.endpoint.Served(rep.next.Name) || rep.stage < promoted {
			continue
		}
		if err := r.demote(ctx, rep); err != nil {
			failure.Now = append(failure.Now, fmt.Sprintf("The volumes of %s already contained data. Deleting the instance will not undo its changes to this data, because the provider could not %s.", rep.next.Name, err))
		}
	}
	failure.Now = append(failure.Now, "The new instances were kept for debugging (on_failure = \"keep\"). The resource is tainted: the next apply replaces it.")
	return failure
}

// incomplete returns the error for a rollback that could not undo everything.
func (r *run) incomplete(ctx context.Context, failure *Failure, left []string, stuck map[*replica]error) error {
	failure.Kind = ErrRollbackFailed
	failure.Now = append(failure.Now, left...)
	next := "The remaining instances are in state. The next apply continues with them."
	if r.want.Prior.New && !r.createsApp() {
		next = "The App is not in state yet. The next apply continues with the remaining instances."
	}
	failure.Now = append(failure.Now, next)
	for rep, err := range stuck {
		if r.createsApp() && r.instances.Undeletable(ctx, rep.next.Name, err) {
			failure.Advice = fmt.Sprintf("Find out why the server can't delete %s, fix the cause and apply again. Or run `terraform untaint` on this resource: the next apply then creates instances with new names.", rep.next.Name)
		}
	}
	return failure
}

// undoAll rolls back all replicas in reverse order, and returns the error of each replica that failed. It retries temporary errors for up to
// retry.RollbackRetryLimit, unless the replica's node is offline. A failed replica doesn't delay the others.
func (r *run) undoAll(ctx context.Context) (stuck map[*replica]error) {
	stuck = map[*replica]error{}
	waiting := slices.DeleteFunc(slices.Clone(r.replicas), func(rep *replica) bool { return !rep.needsRollback() })
	slices.Reverse(waiting)
	end := r.Clock.Now().Add(retry.RollbackRetryLimit)
	for {
		waiting = slices.DeleteFunc(waiting, func(rep *replica) bool {
			err := r.undo(ctx, rep)
			if stuck[rep] = err; err == nil {
				delete(stuck, rep)
			}
			return err == nil || !retry.Temporary(err)
		})
		waiting = r.withoutOffline(ctx, waiting)
		if len(waiting) == 0 || !r.Clock.Now().Before(end) || r.Clock.Sleep(ctx, retry.RetryPause) != nil {
			return stuck
		}
	}
}

func (r *run) withoutOffline(ctx context.Context, replicas []*replica) []*replica {
	if len(replicas) == 0 {
		return nil
	}
	f, err := fleet.Read(ctx, r.Incus)
	if err != nil {
		return replicas
	}
	return slices.DeleteFunc(replicas, func(rep *replica) bool {
		node := rep.node
		if rep.next.Seen != nil {
			node = cmp.Or(rep.next.Seen.Node, node)
		}
		n, known := f.Node(node)
		return known && !n.Online()
	})
}

// settledText describes which version each replica runs after a partial rollback. It returns nil if no replica finished its update.
func (r *run) settledText() []string {
	if !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.stage == settled }) {
		return nil
	}
	var all []string
	for _, rep := range r.replicas {
		switch {
		case rep.stage == settled:
			all = append(all, fmt.Sprintf("Replica %q runs version %s (%s).", rep.Replica.Key, cmp.Or(r.image.Version, "unknown"), rep.next.Name))
		case rep.Current != nil && rep.Action != plan.Remove:
			all = append(all, fmt.Sprintf("Replica %q runs version %s (%s), as before.", rep.Replica.Key, cmp.Or(rep.Current.Tags.Version, "unknown"), rep.Current.Name))
		}
	}
	return all
}

// neverRan returns the names of old instances that were already stopped before the update.
func (r *run) neverRan() []string {
	var names []string
	for _, rep := range r.replicas {
		if old := cmp.Or(rep.restored, rep.Current); rep.needsRollback() && old != nil && !old.Running {
			names = append(names, old.Name)
		}
	}
	return names
}

func (r *run) failure(cause error) *Failure {
	f := &Failure{Kind: cause, App: r.want.App.Name, Doing: "roll out", Cause: cause}
	var s *stepError
	if errors.As(cause, &s) {
		f.Instance, f.Doing, f.Cause, f.Kind = s.instance, s.doing, s.err, s.err
		if s.kind != nil {
			f.Kind = s.kind
		}
	}
	return f
}
