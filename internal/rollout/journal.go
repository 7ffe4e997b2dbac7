package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A joint rollout stops several Apps and takes one restore point of all their data. Before it changes the data, it writes a journal
// (restore.Journal), the record of how to restore that data, to one of the instances. A later apply or destroy that finds a journal knows that the
// rollout was interrupted. This file recovers from that, and starts the recovery of a database cluster whose restore was interrupted.
//
// In a Failure, Doing names the action that failed, and Now has the sentences that tell the user in which state the Apps were left.

// resolveJournal ends the interrupted joint rollout that the App was part of. Unless that rollout was committed, it stops the rollout's instances
// and restores their data. It locks the rollout's other Apps while it works. keep says whether the discarded data is saved first.
func (s *scope) resolveJournal(ctx context.Context, seen inventory.App, keep restore.Keeping) (restore.Outcome, error) {
	others := slices.DeleteFunc(inventory.JournalApps(seen.Journal), s.engine.hasLock) // the rollout's Apps that this operation has not locked
	locked, whileLocked, release, err := s.engine.lockAll(ctx, others)
	if f := (*Failure)(nil); errors.As(err, &f) {
		f.Doing, f.App = fmt.Sprintf("take the lock of App %q, to end an interrupted update of both", f.App), s.appName
		return restore.Outcome{}, f
	}
	defer release()

	ctx, stop := retry.Detached(s.logContext(whileLocked), retry.CleanupTimeout)
	defer stop()
	points := locked.pointStoreOn(locked.newVolumes(seen, s.warn))
	done, err := points.Resolve(ctx, s.appName, keep)
	if err != nil {
		f := s.partwayFailure("roll back an interrupted update", "", err)
		f.Now, f.Advice = []string{"The restore point from before that update is kept. Its Apps may be stopped."}, adviceOnRestore(err)
		if !errors.Is(err, lease.ErrLost) {
			f.Kind = ErrRollbackFailed
		}
		return done, f
	}
	if len(done.Restored) == 0 { // no data was restored, for example because the rollout was committed
		return done, nil
	}

	if len(done.ResetDisks) > 0 { // the instances whose root disks were restored too
		s.warn(app.InterruptedTitle, "its rollback has reset %s to the files from before that update.", inventory.Joined(done.ResetDisks))
	}
	if len(others) > 0 {
		s.warn(app.InterruptedTitle, "the data of %s was restored, because an apply was interrupted while it changed them. Apply %s to bring it back "+
			"into service.", inventory.Joined(done.Restored), inventory.Joined(others))
	}

	if err := points.Delete(ctx, done.Point); err != nil {
		return done, s.partwayFailure("delete restore point "+done.Point.Name, "", err)
	}
	return done, nil
}

// recoverAndObserve reads and plans the Apps like observeGroup. If it finds an interrupted joint rollout, or an interrupted restore of a database cluster,
// it ends that operation and starts over, because the Apps have changed. It also returns the names of the Apps whose data it has restored, which are
// now stopped.
func (d *driver) recoverAndObserve(ctx context.Context) (*group, []string, error) {
	g, err := d.observeGroup(ctx)
	// RestoredMembers lists the new members of a cluster whose restore is unfinished.
	wasInterrupted := func(r *run) bool { return r.seen.Journal != nil || len(r.seen.RestoredMembers()) > 0 }
	at := slices.IndexFunc(g.runs, wasInterrupted)
	if at < 0 {
		return g, nil, err
	}

	r := g.runs[at]
	done, err := r.resolveInterrupted(ctx)
	if err != nil {
		d.results[at].Warnings = r.warnings
		return &group{}, nil, err
	}

	// Starting over creates new runs, so carry over the warnings of the recovery.
	g, restored, err := d.recoverAndObserve(ctx)
	if err != nil {
		d.results[at].Warnings = append(r.warnings, d.results[at].Warnings...)
	} else {
		g.runs[at].warnings = append(r.warnings, g.runs[at].warnings...)
	}
	return g, append(restored, done.Restored...), err
}

// resolveInterrupted ends the App's interrupted joint rollout or, if there is no journal, the interrupted restore of its cluster.
func (r *run) resolveInterrupted(ctx context.Context) (restore.Outcome, error) {
	if r.seen.Journal == nil {
		return restore.Outcome{}, r.recoverReturnForApply(ctx)
	}

	keep := restore.KeepAll
	if r.want.Rollout.DiscardsFailedData {
		keep = restore.KeepNothing
	}
	return r.resolveJournal(ctx, r.seen, keep)
}

// restartRestored starts the old instances again if recoverAndObserve has stopped them to restore their data, and the apply has then failed before
// its own first step. It adds the result to the Failure in cause.
func (d *driver) restartRestored(ctx context.Context, cause error) {
	g, restored := d.group, d.restoredApps
	var f *Failure
	hasBegun := len(g.runs) > 0 && g.runs[len(g.runs)-1].begun
	if len(restored) == 0 || !errors.As(cause, &f) || hasBegun {
		return
	}

	f.Now = []string{"An interrupted update was rolled back: the data of " + inventory.Joined(restored) + " is as it was before that update."}
	f.Now = append(f.Now, g.lostWritesTexts()...)
	if err := uninterrupted(ctx, func(ctx context.Context) error { return d.startActiveInstances(ctx) }); err != nil {
		f.Now = append(f.Now, fmt.Sprintf("These Apps may be stopped until an apply succeeds: %s.", strings.SplitN(err.Error(), "\n", 2)[0]))
		return
	}
	f.Now = append(f.Now, "The previous version runs again.")
}

// startActiveInstances returns the active instances of the Apps to service, ignoring the changes that the requests ask for.
func (d *driver) startActiveInstances(ctx context.Context) error {
	g := newGroup(d.wants)
	for _, want := range d.wants {
		r, err := d.observeApp(ctx, want, &Result{})
		if err != nil {
			return err
		}
		defer r.router.Close()

		// Drop the planned steps, and plan a start for each existing instance instead. Exceptions are instances on offline nodes (Skip), and programs
		// that have finished (Ended).
		g.add(r)
		r.addReplicas(nil)
		for _, rep := range r.replicas {
			rep.Steps = (plan.Steps{})
			if rep.Current != nil && rep.Action != plan.Skip && !want.Ended {
				rep.Action = plan.Start
			}
		}
	}

	serve := func(r *run, ctx context.Context) error {
		if err := starterOf(r).resumeStopped(ctx, func(rep *replica) bool { return rep.Action == plan.Start && !rep.Current.Running() }); err != nil {
			return err
		}
		r.router.Announce(ctx) // send the addresses to dependent Apps
		return r.router.OpenPorts(ctx)
	}
	// First start the Apps that the group depends on, and roll back what earlier applies have left behind.
	_, err := runStages(ctx, g, each(sequential, releaseLeftovers), each(sequential, resumeUpstreams), once(undoLeftovers), each(upstreamsFirst, serve))
	return err
}

// rollBackJournal ends an interrupted joint rollout before a destroy, so that the retained volumes all hold data from the same moment. It then
// starts the instances of other Apps that were stopped for this.
func (d *destruction) rollBackJournal(ctx context.Context) error {
	if d.app.Journal == nil {
		return nil
	}

	done, err := d.resolveJournal(ctx, d.app, restore.KeepAll)
	if errors.Is(err, restore.ErrMissing) {
		d.warn(app.NotRestoredTitle, "%s.", d.asFailure(err).Cause)
		err = d.pointStore().CloseJournal(ctx, d.appName) // a snapshot is gone, so only remove the journal
	}
	if err != nil {
		return err
	}

	others := slices.DeleteFunc(done.Stopped, func(i *inventory.Instance) bool { return i.Tags.App == d.appName })
	if err := d.pointStore().Start(ctx, others); err != nil {
		return err
	}
	return d.readAgain(ctx)
}

// adviceOnRestore returns the Failure.Advice for an error from package restore, or "" if there is no specific advice.
func adviceOnRestore(err error) string {
	switch {
	case errors.Is(err, restore.ErrMissing):
		return "Restore each such volume from a backup, or decide to keep its data. Then give it a snapshot with the name of the restore point " +
			"(`incus storage volume snapshot create`), and apply again."
	case errors.Is(err, restore.ErrNotKept):
		return "If the pool is full, free some space and apply again. To roll back without a copy of what the new version has written, " +
			"undo your change, set rollout.keep_failed_data = false, and apply."
	}
	return ""
}
