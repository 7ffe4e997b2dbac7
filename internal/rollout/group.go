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

// group is the set of Apps that one rollout changes together, with the state that their stages share. A single App is a group of one.
type group struct {
	*scope // of the first App, under whose name the messages about the whole group appear

	names    []string
	runs     []*run          // one for each App
	pruning  restore.Pruning // the restore points to delete when the rollout ends
	cancelAt time.Time       // when to cancel the rollout because the client's token expires; zero for never

	workMeter *work.Meter // detects activity that can extend a health deadline; nil if the user has set all deadlines

	pageTimedOut bool // an HTTP request of the page check got no response in time, so recordPages sends no more requests
	hasNewLabels bool // commitListing has written the new labels of all Apps, which the Docker socket shows to proxies

	upgrade          *writerUpgrade // the major upgrade that is under way; nil for none
	hasUndoneUpgrade bool           // this rollout has rolled back an interrupted major upgrade

	rolloutID  string // the value of app.KeyPending on the new instances, if a single write commits them all
	commitSent bool   // writeCommitTag may have taken effect
	joint      jointRollout
}

// jointRollout is the state of a rollout that stops the old instances of a group and then starts all new ones. It stays zero in any other rollout.
type jointRollout struct {
	restore.Rollout // the restore point that the rollout takes (Point), and the earlier one that it restores, if any (Target)

	downtimeStart    time.Time
	earlySnapshots   *earlySnapshots // nil if the snapshots must wait until all instances have stopped
	mayHaveJournal   bool            // the journal, the stored record of how to restore the data, may have been written
	mayHaveRunOnData atomic.Bool     // instances may have run since the restore point was taken
	disksToReset     []string        // the instances whose root disks a rollback resets
	failedDataPoint  string          // name of the restore point with the data that the rollback discards; empty for none
	dataRestored     bool            // the rollback has restored the data
}

func newGroup(wants []plan.Request) *group {
	g := &group{}
	for _, want := range wants {
		g.names = append(g.names, want.App.Name)
	}
	return g
}

func (g *group) add(r *run) {
	r.group = g
	g.runs = append(g.runs, r)
	g.scope = g.first().scope
}

func (g *group) first() *run { return g.runs[0] }

func (g *group) hasApp(name string) bool { return slices.Contains(g.names, name) }

// isJoint reports whether the rollout stops the old instances and then starts all new ones together, instead of going replica by replica.
func (g *group) isJoint() bool {
	return slices.ContainsFunc(g.runs, func(r *run) bool { return r.plan.Joint })
}

// isAllOrNothing reports whether a failure must also undo the updates that were made in place, without a new instance. That is the case for several
// Apps, and for one App whose restore point covers all replicas at the same moment (Point.IsJoint).
func (g *group) isAllOrNothing() bool { return len(g.runs) > 1 || g.joint.Point.IsJoint }

// newInstance identifies an instance that the rollout creates, by its App and its replica.
type newInstance struct {
	run *run
	rep *replica
}

// newInstances returns the instances that the rollout creates, in the order of the Apps.
func (g *group) newInstances() (all []newInstance) {
	for _, r := range g.runs {
		for _, rep := range r.replicas {
			if rep.Creates() {
				all = append(all, newInstance{r, rep})
			}
		}
	}
	return all
}

// setTags sets tags on the instance, and retries temporary errors.
func (n newInstance) setTags(ctx context.Context, tags map[string]string) error {
	return retry.WhileTemporary(ctx, n.run.Clock, func() error {
		return n.run.instances.Tag(ctx, n.rep.next.Name, n.rep.want.Spec.InPlace.Description, tags)
	})
}

// A group is committed by a single write, which tags its first new instance. If the apply is killed, the next apply keeps all new instances if it
// finds that tag, and otherwise rolls all of them back. Until then, each new instance has the rollout's ID in its tag app.KeyPending.

// assignRolloutID derives the ID from the group's first new instance.
func assignRolloutID(g *group, _ context.Context) error {
	first := g.newInstances()[0]
	g.rolloutID = inventory.GroupTag(first.run.id, first.rep.Instance, first.rep.Generation)
	return nil
}

// writeCommitTag commits the group by tagging its first new instance. It runs before any traffic is switched, so that the recovery from a killed
// apply never discards what clients write from then on. The tag only binds later applies: this one can still roll back, after revokeCommit.
func writeCommitTag(g *group, ctx context.Context) error {
	first := g.newInstances()[0]
	g.commitSent = true
	g.log(ctx, "record that the new version stays if this apply is killed", nil)
	return failedTo("record the commit of the rollout on "+first.rep.next.Name, uninterrupted(ctx, func(ctx context.Context) error {
		return first.setTags(ctx, inventory.CommitTags(g.rolloutID))
	}))
}

// revokeCommit undoes writeCommitTag at the start of a rollback. If the rollback is interrupted, the next apply then continues to roll back.
func revokeCommit(b *groupRollback, ctx context.Context) error {
	if !b.commitSent {
		return nil
	}
	// retry.Gone ignores the error if the instance no longer exists.
	_, err := retry.Gone(b.newInstances()[0].setTags(ctx, map[string]string{app.KeyPending: b.rolloutID, app.KeyCommitted: ""}))
	return b.notBegun(err) // nil, or a failure that says that the rollback has changed nothing yet
}

// propagateCommit copies the commit tag from the first new instance to the others.
func propagateCommit(g *group, ctx context.Context) error {
	for _, n := range g.newInstances()[1:] {
		name := n.rep.next.Name
		g.log(n.run.withReplica(n.run.logContext(ctx), n.rep), "record the commit of the rollout on "+name, nil)
		if err := uninterrupted(ctx, func(ctx context.Context) error { return n.setTags(ctx, inventory.CommitTags(g.rolloutID)) }); err != nil {
			failure := n.run.partwayFailure("record the commit of the rollout on "+name, name, err)
			failure.Now = []string{"All Apps run their new versions. The next apply deletes their old instances."}
			return failure
		}
	}
	return nil
}

// finishEarlierCommit completes an interrupted propagateCommit. It must run before any instance of the App is deleted, because that instance may hold the
// only record of the commit. It tags instances of other Apps without locking them, because their own applies would write the same values.
func (s *scope) finishEarlierCommit(ctx context.Context, seen inventory.App) error {
	for _, raw := range seen.Pending { // the instances of a committed rollout that still lack the commit tag
		err := retry.WhileTemporary(ctx, s.Clock, func() error {
			return s.instances.Tag(ctx, raw.Name, raw.Description, inventory.CommitTags(raw.Config[app.KeyPending]))
		})
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not record the commit of the last rollout on %s: %w", raw.Name, err)
		}
	}
	return nil
}
