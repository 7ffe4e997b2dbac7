package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file builds the error that the user sees after a failed rollout: what failed and why (explain), and in which state the rollback has left each
// App (addOutcomes). That state is a list of sentences in Failure.Now.
//
// Of a replica, rep.Current is the old instance and rep.next the new one. A rollback (b) has one undo (u) for each replica that it changes, with the
// same two instances as u.old and u.new. b.left describes what else the rollback could not undo. want.Ended means that the App's program has finished,
// so that its instances are meant to be stopped. An update "in place" changes an existing instance instead of replacing it.

// explain converts the error of a failed step into a Failure, and adds diagnostics such as the instance's output and its last health checks. It must
// run before the rollback, which deletes that instance.
func (r *run) explain(ctx context.Context, cause error) *Failure {
	f := r.asFailure(cause)
	if errors.Is(cause, ErrGate) {
		f.Now = r.group.closedPortsTexts(ctx)
	}
	if errors.Is(cause, health.ErrTimeout) {
		f.Now = append(f.Now, r.adviceOnDeadline())
	}

	// at is the index of the replica that failed, or -1.
	at := slices.IndexFunc(r.replicas, func(rep *replica) bool { return rep.next.Name == f.Instance })
	isService := r.want.App.IsService()                         // a service always runs a container image, even if this run has not loaded r.image
	if at >= 0 && r.replicas[at].staysInPlace() && !isService { // the replica has no new instance to diagnose
		return f
	}

	var output *renderer.OutputError
	if errors.As(cause, &output) {
		f.Instance, f.Output = output.Instance, output.Output
		return f
	}
	if (r.image.IsOCI || isService) && f.Instance != "" {
		f.Output = r.outputOf(ctx, f.Instance, cause)
	} else if at >= 0 && r.replicas[at].reached >= started {
		f.Output = r.instances.LastOutput(ctx, f.Instance, r.replicas[at].next.UsesCloudInit())
	}

	if at < 0 {
		return f
	}
	rep := r.replicas[at]
	if errors.Is(cause, ErrGate) || errors.Is(cause, ErrSettle) {
		f.Checks = rep.next.History.String()
	}
	if errors.Is(cause, ErrGate) {
		f.Now = append(f.Now, r.router.ClosedPortHints(ctx, f.Instance, r.want.App.Health.Port())...)
	}
	if errors.Is(cause, ErrGate) && rep.next.Seen != nil {
		ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
		defer stop()
		f.Now = append(f.Now, rep.volumes.Unwritable(ctx, rep.next.Seen)...)
	}
	return f
}

// outputOf returns what a container printed before it failed.
func (r *run) outputOf(ctx context.Context, instance string, cause error) string {
	if health.HasExited(cause) {
		return r.instances.OutputAtExit(ctx, instance)
	}
	return r.instances.OutputSince(ctx, instance, r.began)
}

// asFailure converts an error into a Failure that says what failed and why. It leaves Failure.Now and the advice empty.
func (s *scope) asFailure(cause error) *Failure {
	var (
		step    *stepError
		failure *Failure
	)
	switch {
	case errors.As(cause, &failure):
		return &Failure{Kind: failure.Kind, App: s.appName, Instance: failure.Instance, Doing: failure.Doing, Cause: failure.Cause}
	case errors.As(cause, &step):
		return &Failure{Kind: cmp.Or(step.kind, step.err), App: cmp.Or(step.app, s.appName), Instance: step.instance, Doing: step.doing, Cause: step.err}
	}
	return &Failure{Kind: cause, App: s.appName, Doing: "roll out", Cause: cause}
}

// outcome describes the state of one App after a rollback.
type outcome struct {
	// kind is ErrRolledBack or ErrRollbackFailed. It is nil if there was nothing to roll back, or if some replicas stay updated.
	kind error

	texts        []string // sentences for Failure.Now
	runsAsBefore bool     // texts[0] says only that the App runs as before, so a stack can omit it
	advice       string   // what the user should do about this particular failure
	usualAdvice  string   // the general advice, for when there is no particular one
}

// addOutcomes adds the outcome of each App's rollback to failure, and returns failure. If the rollback of any App is incomplete, the failure's kind
// becomes ErrRollbackFailed.
func addOutcomes(ctx context.Context, failure *Failure, all []*rollback) error {
	var kind error
	var outcomes []outcome
	for _, b := range all {
		o := b.outcome()
		if o.kind != nil && !errors.Is(kind, ErrRollbackFailed) {
			kind = o.kind
		}
		o.texts = append(o.texts, b.upstreamDataTexts(ctx, o.kind)...)
		outcomes = append(outcomes, o)
		failure.Advice = cmp.Or(o.advice, failure.Advice)
		failure.UsualAdvice = cmp.Or(o.usualAdvice, failure.UsualAdvice)
	}

	failure.Now = slices.Concat(failure.Now, neighbourTexts(all), mergeOutcomeTexts(all, outcomes))
	switch {
	case errors.Is(kind, ErrRollbackFailed):
		failure.Kind = kind
	case kind != nil:
		failure.Kind = errors.Join(kind, failure.Kind)
	}
	return failure
}

// outcome describes the state in which the rollback has left the App.
func (b *rollback) outcome() outcome {
	if o := b.incompleteOutcome(); o.kind != nil {
		return o
	}

	replaced := slices.ContainsFunc(b.replicas, (*replica).needsRollback)
	switch versionTexts := b.versionTexts(); { // not empty if some replicas stay updated
	case b.createsApp() && b.want.Start.IsRestored:
		return outcome{texts: append([]string{"The new instances have been removed."}, b.failedDataTexts()...)}
	case b.createsApp():
		return outcome{texts: append([]string{"Everything that was created has been removed."}, b.failedDataTexts()...)}
	case len(versionTexts) > 0 && version.CanRollBack(b.plan.Versions, b.plan.To, b.plan.From):
		return outcome{texts: versionTexts, advice: "Apply again to update the other replicas, or restore the previous version in the configuration."}
	case len(versionTexts) > 0:
		return outcome{texts: versionTexts, advice: "Apply again to update the other replicas. The cluster can't return to the previous version."}
	case !replaced && len(b.undos) > 0: // only updates in place were undone
		return outcome{
			kind: ErrRolledBack, texts: []string{"All replicas have their previous configuration. The next plan shows the same change again."},
			usualAdvice: fixAndApply, runsAsBefore: true,
		}
	case !replaced && b.plan.Order == plan.Members: // the rollout of a database cluster failed before its first new member
		return outcome{texts: []string{"This apply has not added or replaced any instance."}, usualAdvice: fixAndApply}
	}
	return b.completeOutcome()
}

// incompleteOutcome describes a rollback that could not undo everything. It returns the zero value if the rollback is complete.
func (b *rollback) incompleteOutcome() outcome {
	o := outcome{kind: ErrRollbackFailed, texts: slices.Clone(b.left)}
	for _, u := range b.undos {
		subject := fmt.Sprintf("Replica %q", u.rep.Replica.Key)
		if b.want.App.IsService() {
			subject = "Instance " + u.rep.Instance
		}
		switch {
		case u.err == nil:
			continue
		case u.rep.staysInPlace():
			o.texts = append(o.texts, fmt.Sprintf("Could not restore the previous configuration: %s.", u.err))
			o.advice = "Fix the cause and apply again. The next plan shows which changes remain."
		case slices.Contains(u.rep.Steps.Back, plan.ResumeOld) && !slices.Contains(u.todo, plan.ResumeOld):
			// Starting the old instance is a step of this rollback (Steps.Back), and no longer among the remaining ones (todo), so a later step failed.
			o.texts = append(o.texts, fmt.Sprintf("%s was restored (%s), but its rollback is incomplete: %s.", subject, u.old.Name, u.err))
		default:
			o.texts = append(o.texts, fmt.Sprintf("%s could not be rolled back: %s.", subject, u.err))
		}
		if errors.Is(u.err, restore.ErrNotKept) {
			o.advice = adviceOnRestore(u.err)
		}
		if b.createsApp() && u.isNewUndeletable {
			o.advice = fmt.Sprintf("Find out why the server can't delete %s, fix the cause and apply again. Or run `terraform untaint` on this resource: "+
				"the next apply then creates instances with new names.", u.new.Name)
		}
	}
	switch {
	case len(o.texts) == 0:
		return outcome{}
	case b.want.Prior.New && !b.createsApp(): // Terraform is creating the resource, but replicas from an earlier apply already serve
		o.texts = append(o.texts, "The resource is not in state yet. The next apply continues with the remaining instances.")
	case slices.ContainsFunc(b.replicas, (*replica).needsRollback) || len(b.left) > 0:
		o.texts = append(o.texts, "The remaining instances are in state. The next apply continues with them.")
	}
	return o
}

// versionTexts returns a sentence for each replica with the version that it runs. It returns nil unless a replica has already committed its update,
// as the members of a cluster do one by one.
func (b *rollback) versionTexts() (all []string) {
	if !slices.ContainsFunc(b.replicas, func(rep *replica) bool { return rep.reached == committed }) {
		return nil
	}
	for _, rep := range b.replicas {
		switch key := rep.Replica.Key; {
		case rep.reached == committed:
			all = append(all, fmt.Sprintf("Replica %q runs version %s (%s).", key, cmp.Or(b.image.Version, "unknown"), rep.next.Name))
		case rep.Current != nil && rep.Action != plan.Remove:
			all = append(all, fmt.Sprintf("Replica %q runs version %s (%s), as before.", key, cmp.Or(rep.Current.Tags.Version, "unknown"), rep.Current.Name))
		}
	}
	return all
}

// completeOutcome describes a rollback that has undone everything.
func (b *rollback) completeOutcome() outcome {
	var stopped, died, deleted, data []string
	for _, u := range slices.Backward(b.undos) {
		switch {
		case u.old == nil, b.want.Ended: // no old instance is expected to run
		case !u.old.Running() && u.task.Current.Running() && !u.oldWasDown: // u.task.Current is the old instance as it was before the update
			died = append(died, u.old.Name)
		case !u.old.Running() || (u.oldWasDown && !u.isOldResumed): // oldWasDown: it was stopped, and didn't get healthy when the apply started it
			stopped = append(stopped, u.old.Name)
		}
		if u.isNewDeleted && (u.old == nil || u.old.Name != u.new.Name) {
			deleted = append(deleted, u.new.Name)
		}
		if u.hasRestoredVolumes() {
			data = append(data, fmt.Sprintf("The volumes of %s have their data from before the update.", u.old.Name))
		}
	}

	summary, asBefore := "All replicas run as before the update.", false
	switch {
	case len(died) > 0:
		summary = "The new instances were deleted. The following old instances have stopped or disappeared during the update: " +
			inventory.Joined(died) + ". The next apply repairs this."
	case len(stopped) > 0:
		summary = "The old instances were restored. The following instances were already stopped before the update and may not be healthy: " +
			inventory.Joined(stopped) + "."
	case b.plan.Has(plan.Update) && !b.inPlace: // inPlace: the rollback covers updates in place too
		summary = "The new instances were deleted. Changes that were made in place were not undone."
	case len(deleted) > 0:
		summary += " The provider deleted " + inventory.Joined(deleted) + "."
		asBefore = true
	default:
		asBefore = true
	}
	return outcome{kind: ErrRolledBack, texts: slices.Concat([]string{summary}, data, b.failedDataTexts()), runsAsBefore: asBefore}
}

// failedDataTexts names the restore points in which the rollback has saved the data that the new instances of individual replicas wrote.
func (b *rollback) failedDataTexts() (all []string) {
	for _, u := range slices.Backward(b.undos) {
		if u.failedDataPoint != "" && !u.volumeSet.Moves() { // after a move to another pool or node, a separate warning names the volumes with that data
			all = append(all, restore.KeptText(u.failedDataPoint))
		}
	}
	return all
}

// upstreamDataTexts warns that the failed version may have changed data in upstream Apps, such as a database, that the rollback has not restored.
// kind is the kind of the App's outcome.
func (b *rollback) upstreamDataTexts(ctx context.Context, kind error) []string {
	ran := slices.ContainsFunc(b.replicas, func(rep *replica) bool { return rep.Action == plan.Replace && rep.next.Started })
	if !ran || kind == nil || !preflight.ConnectsByName(b.kind, b.want.App, b.plan) {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	stores, err := b.engine.newUpstreams().WithData(ctx, b.want.App)
	if err != nil {
		stores = b.want.App.Named() // assume that all upstreams have data
	}
	if stores = slices.DeleteFunc(stores, b.group.joint.Point.Has); len(stores) == 0 { // the restore point covers them all
		return nil
	}
	return []string{"The " + preflight.DescribeDataOf(stores) + " was not rolled back. If the new version has migrated it, restore it from a backup."}
}
