package rollout

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// An earlier apply may have been interrupted at any point. This apply continues with candidates that still match the configuration, and
// rolls back the others.

// undoLeftovers rolls back what earlier applies have left and this apply can't reuse. This frees the names for new instances.
func undoLeftovers(g *group, ctx context.Context) error {
	needed := map[*run]bool{}
	for _, r := range g.runs {
		needed[r] = g.needs(r)
		r.findLeftovers()
	}
	resume := func(r *run, ctx context.Context) error {
		err := starterOf(r).resumeStopped(ctx, func(rep *replica) bool {
			return needed[r] && len(r.leftovers) == 0 && !rep.Current.Running() && (rep.Action == plan.Start || rep.Action == plan.Replace)
		})
		if err != nil {
			return r.partwayFailure("undo what an earlier apply left behind", "", err)
		}
		return undoPart((*undo).runRemaining)(r, ctx)
	}
	failed, err := runStages(ctx, g,
		each(reversed, undoPart((*undo).runUntilRestart)), each(upstreamsFirst, resume), each(sequential, (*run).freeNames))
	if err != nil && !errors.As(err, new(*Failure)) {
		return failed.partwayFailure("undo what an earlier apply left behind", "", err)
	}
	return err
}

func (r *run) findLeftovers() {
	for _, rep := range r.replicas {
		if rep.Action != plan.Skip {
			r.leftovers = append(r.leftovers, leftoverUndos(r, rep)...)
		}
	}
}

// undoPart returns a stage that takes a part of the way back for each leftover of an App.
func undoPart(part func(*undo, context.Context) error) func(*run, context.Context) error {
	return func(r *run, ctx context.Context) error {
		for _, u := range r.leftovers {
			switch err := part(u, ctx); {
			case err != nil && u.isNewUndeletable && u.todo[0] == plan.DeleteNew:
				r.avoid(u.rep, u.new, err)
			case err != nil:
				failure := r.partwayFailure("undo what an earlier apply left behind", "", err)
				failure.Advice = adviceOnRestore(err)
				return failure
			}
			if u.isOldResumed {
				u.rep.resume(u.old)
				r.seen.Replicas[u.rep.Replica.Key].Active = u.old
			}
		}
		return nil
	}
}

// needs reports whether a suspended instance returns to service that may need those of r: one of a later App, or of a loose upstream.
func (g *group) needs(r *run) bool {
	others := g.runs
	if len(r.want.Start.Loose) == 0 {
		others = g.runs[slices.Index(g.runs, r)+1:]
	}
	return slices.ContainsFunc(others, func(other *run) bool {
		return slices.ContainsFunc(other.replicas, func(rep *replica) bool {
			return rep.Current != nil && rep.Current.Suspended && other.fateOfOld(rep, nil) == plan.Serves
		})
	})
}

// fateOfOld decides whether the rollback of a leftover candidate returns the old instance to service. candidate is nil if it is gone.
func (r *run) fateOfOld(rep *replica, candidate *inventory.Instance) plan.Disposition {
	switch old := rep.Current; {
	case rep.Action == plan.Remove:
		return plan.Removed
	case old == nil || old.Running():
		return plan.Serves
	case old.Suspended && !rep.Steps.Has(plan.SuspendOld): // a recreate update would only stop it again
		return plan.Serves
	case candidate != nil && candidate.Running() && candidate.HasServed() && !r.plan.StableNames: // the candidate has the traffic
		return plan.Serves
	}
	return plan.Waits
}

// avoid lets the apply continue beside a candidate that can't be deleted.
func (r *run) avoid(rep *replica, i *inventory.Instance, cause error) {
	if rep.Candidate == nil && rep.Creates() {
		rep.Generation = max(rep.Generation, i.Tags.Generation+1)
		if !r.plan.StableNames {
			rep.Instance = app.InstanceName(r.appName, r.want.Replicas.Single(), rep.Replica.Key, rep.Generation)
		}
		rep.planned = rep.Task
		rep.next.Name = r.plan.InitialName(rep.Task)
		rep.volumes.Generation = rep.Generation
	}
	r.warn("Instance not deleted", "instance %s can't be deleted: %s. It is stopped and no longer used. "+
		"Fix the problem on the server. The next apply tries to delete the instance again.", i.Name, errors.Unwrap(cause))
}

// freeNames deletes each old instance that an interrupted apply has replaced, if it still has the name or the address that a new instance needs.
func (r *run) freeNames(ctx context.Context) error {
	for _, rep := range r.replicas {
		at := slices.IndexFunc(rep.Discard, func(i *inventory.Instance) bool {
			hasName := r.plan.StableNames && i.Name == rep.Instance
			hasAddress := rep.spot.Address.IsValid() && inventory.FixedAddress(i.Devices) == rep.spot.Address
			hasLease := rep.spot.Address.IsValid() && rep.Current != nil && i.Node != rep.Current.Node // see instance.Volumes.KeepsMAC
			return i.Tags.Phase != app.Candidate && (hasName || hasAddress || hasLease)
		})
		if at < 0 || !rep.Creates() {
			continue
		}
		i := rep.Discard[at]
		if err := r.retireInstance(ctx, rep, i); err != nil {
			return r.partwayFailure("delete "+i.Name+", which an earlier apply has replaced", i.Name, err)
		}
		rep.Discard = slices.Delete(slices.Clone(rep.Discard), at, at+1)
	}
	return nil
}
