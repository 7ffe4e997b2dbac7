package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// A rollout of several Apps is committed by one write; see inventory.GroupTag. If the apply is killed before that write, the next apply of
// each App rolls back. If it is killed after that write, each App keeps its new instances.

// checkGroup returns an error if a plan has steps that can't wait for the other Apps of a group.
func checkGroup(p plan.Plan, seen inventory.App) error {
	switch {
	case p.Strategy == plan.MajorUpgrade || seen.Upgrading():
		return errors.New("a major upgrade can't be rolled back together with other Apps. Apply it separately")
	case p.Order == plan.Members && p.Has(plan.Create, plan.Replace):
		return errors.New("new members of a cluster can't be rolled back together with other Apps. Apply this change separately")
	}
	return nil
}

// newcomers returns the replicas that get a new instance in a group of several Apps or in lockstep, each with its App.
func (g group) newcomers() (runs []*run, replicas []*replica) {
	for _, r := range g {
		for _, rep := range r.replicas {
			if rep.Creates() && (len(g) > 1 || r.lockstep != nil) {
				runs, replicas = append(runs, r), append(replicas, rep)
			}
		}
	}
	return runs, replicas
}

// markPending chooses the value of app.KeyPending for the new instances.
func (g group) markPending() {
	if runs, replicas := g.newcomers(); len(runs) > 0 {
		for _, r := range g {
			r.pending = inventory.GroupTag(runs[0].id, replicas[0].Instance, replicas[0].Generation)
		}
	}
}

// decide commits the rollout of several Apps, and then records that on each new instance. If the server refuses the first write, decide
// rolls back.
func (g group) decide(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	runs, replicas := g.newcomers()
	for n, rep := range replicas {
		r, name := runs[n], rep.next.Name
		r.log(r.withReplica(ctx, rep), "record the commit of the rollout on "+name, nil)
		err := r.recordCommit(ctx, name, rep.want.Spec.InPlace.Description, r.pending)
		if err == nil {
			continue
		}
		failure := r.stopped("record the commit of the rollout on "+name, name, err)
		if n > 0 {
			failure.Now = []string{"All Apps run their new versions. The next apply deletes their old instances."}
			return failure
		}
		raw, _, unread := r.Incus.GetInstance(ctx, name)
		switch {
		case unread == nil && raw.Config[app.KeyCommitted] == r.pending: // only the answer was lost
		case unread == nil && !retry.Temporary(err), errors.Is(unread, incus.ErrNotFound): // without a refusal, the write may still take effect
			return g.back(ctx, r, &stepError{instance: name, doing: failure.Doing, err: err})
		default:
			failure.Now = []string{"All Apps run their new versions. If the server has not recorded the commit, the next apply rolls them back."}
			return failure
		}
	}
	return nil
}

func (s *scope) recordCommit(ctx context.Context, instance, description, group string) error {
	return retry.WhileTemporary(ctx, s.Clock, func() error { return s.instances.Tag(ctx, instance, description, inventory.CommitTags(group)) })
}

// finishCommit completes the records of an interrupted decide. It must come before any instance of the App is deleted, because that instance
// may have the only record. It needs no lock of the other Apps: their applies would write the same.
func (s *scope) finishCommit(ctx context.Context, seen inventory.App) error {
	for _, raw := range seen.Pending {
		if err := s.recordCommit(ctx, raw.Name, raw.Description, raw.Config[app.KeyPending]); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not record the commit of the last rollout on %s: %w", raw.Name, err)
		}
	}
	return nil
}
