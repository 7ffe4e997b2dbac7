package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/work"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// group is the Apps of one rollout, with what their stages share. One App is a group of one.
type group struct {
	names   []string
	runs    []*run
	pruning restore.Pruning
	expiry  time.Time // see checkExpiry; zero for never

	meter *work.Meter // nil if the user has fixed all deadlines

	hasOpenRequest bool // a page has not answered in time, so no further one is asked
	hasNewLabels   bool // see noteListing

	upgrade       *writerUpgrade // the major upgrade that is under way; nil for none
	undoneUpgrade bool           // the rollout has rolled back an interrupted one

	// Only the strategy recreate sets the rest.
	restore.Rollout
	pending   string          // value of app.KeyPending for the new instances
	began     time.Time       // when the downtime began
	early     *earlySnapshots // nil if the snapshots must wait until all instances have stopped
	journaled bool            // a rollback restores the data
	restored  bool            // it has done so
	disks     []string        // see restore.Journal
	promised  bool            // see keepIfKilled
	started   atomic.Bool     // instances may have run since the restore point
	kept      string          // name of the restore point with the data that the rollback discards; empty for none
}

func newGroup(wants []plan.Request) *group {
	g := &group{}
	for _, want := range wants {
		g.names = append(g.names, want.App.Name)
	}
	return g
}

func (g *group) add(r *run) { g.runs, r.group = append(g.runs, r), g }

func (g *group) has(name string) bool { return slices.Contains(g.names, name) }

// isJoint reports whether new instances of the group start together; see plan.Plan.Joint.
func (g *group) isJoint() bool {
	return slices.ContainsFunc(g.runs, func(r *run) bool { return r.plan.Joint })
}

// allOrNothing reports whether a failure also undoes the changes in place.
func (g *group) allOrNothing() bool { return len(g.runs) > 1 || g.Point.Joint }

// newcomer is a replica that gets a new instance.
type newcomer struct {
	run *run
	rep *replica
}

func (g *group) newcomers() (all []newcomer) {
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Creates() {
				all = append(all, newcomer{r, rep})
			}
		}
	}
	return all
}

// tag sets tags of the new instance.
func (n newcomer) tag(ctx context.Context, tags map[string]string) error {
	return retry.WhileTemporary(ctx, n.run.Clock, func() error {
		return n.run.instances.Tag(ctx, n.rep.next.Name, n.rep.want.Spec.InPlace.Description, tags)
	})
}

// One write decides what the apply after a kill does with all new instances; see inventory.GroupTag.

// keepIfKilled makes that write before any traffic is switched, so that a kill never costs what clients write from then on.
func keepIfKilled(r *run, ctx context.Context) error {
	first := r.group.newcomers()[0]
	r.group.promised = true
	r.log(ctx, "record that the new version stays if this apply is killed", nil)
	return failedTo("record the commit of the rollout on "+first.rep.next.Name, uninterrupted(ctx, func(ctx context.Context) error {
		return first.tag(ctx, inventory.CommitTags(r.group.pending))
	}))
}

// revokeKeeping undoes keepIfKilled, so that the apply after an interrupted rollback continues to roll back.
func revokeKeeping(b *rollback, ctx context.Context) error {
	if !b.group.promised {
		return nil
	}
	_, err := retry.Gone(b.group.newcomers()[0].tag(ctx, map[string]string{app.KeyPending: b.group.pending, app.KeyCommitted: ""}))
	return b.notBegun(err)
}

// recordCommit repeats the write of keepIfKilled on the other new instances.
func recordCommit(r *run, ctx context.Context) error {
	for _, n := range r.group.newcomers()[1:] {
		name := n.rep.next.Name
		r.log(n.run.withReplica(n.run.prefix(ctx), n.rep), "record the commit of the rollout on "+name, nil)
		if err := uninterrupted(ctx, func(ctx context.Context) error { return n.tag(ctx, inventory.CommitTags(r.group.pending)) }); err != nil {
			failure := n.run.stopped("record the commit of the rollout on "+name, name, err)
			failure.Now = []string{"All Apps run their new versions. The next apply deletes their old instances."}
			return failure
		}
	}
	return nil
}

// finishCommit completes an interrupted recordCommit. It must come before any instance of the App is deleted, because that instance may have
// the only record. It needs no lock of the other Apps: their applies would write the same.
func (s *scope) finishCommit(ctx context.Context, seen inventory.App) error {
	for _, raw := range seen.Pending {
		err := retry.WhileTemporary(ctx, s.Clock, func() error {
			return s.instances.Tag(ctx, raw.Name, raw.Description, inventory.CommitTags(raw.Config[app.KeyPending]))
		})
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not record the commit of the last rollout on %s: %w", raw.Name, err)
		}
	}
	return nil
}
