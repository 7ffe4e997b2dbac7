package restore

import (
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file contains the decisions of Store.Resolve, which finishes or rolls back a rollout that still has an open journal. It does no I/O.

// resolution is the way in which Resolve ends the rollout of a journal.
type resolution string

const (
	endCommitted resolution = "committed" // the rollout succeeded: keep the current data and the restore point
	endSetAside  resolution = "set aside" // the user has intervened: keep the current data, and rename the restore point so that it isn't pruned
	endRestored  resolution = "restored"  // roll back: restore the data from the restore point
)

// resolution decides how to end the rollout, given the instances of all Apps in the journal.
func (j Journal) resolution(instances []*inventory.Instance) resolution {
	// A rollout is committed once any instance has the rollout's ID in app.KeyCommitted.
	isCommitted := slices.ContainsFunc(instances, func(i *inventory.Instance) bool { return i.Config[app.KeyCommitted] == j.RolloutID })
	switch {
	case isCommitted && !j.IsRestoring:
		return endCommitted
	case !j.isSafeToRestore(instances):
		return endSetAside
	}
	return endRestored
}

// isSafeToRestore reports whether the old instances are still as the rollout has left them. If the user has since started one of them, or has deleted
// them all, the volumes contain data that must not be overwritten.
func (j Journal) isSafeToRestore(instances []*inventory.Instance) bool {
	// The old instances are those that the rollout has suspended (stopped, but kept for a rollback) for the journal's restore point. WasSuspended, in
	// the past tense, means that an instance has been started again.
	old := slices.DeleteFunc(slices.Clone(instances), func(i *inventory.Instance) bool { return i.SuspendedFor() != j.Name })
	return (len(old) > 0 || !j.HasOldInstances) && !slices.ContainsFunc(old, (*inventory.Instance).WasSuspended)
}

// preparationSteps selects the steps that Resolve takes before it restores the volumes. They run in the order of the fields.
type preparationSteps struct {
	saveInterrupted  bool // save the data that instances have written since the journal was opened as a restore point
	saveFailedData   bool // take the restore point that the journal requests for the data that clients have written to the failed version
	deleteFailedData bool // delete the snapshots that an earlier attempt has taken for that restore point
	recordRestoring  bool // mark the journal as restoring, so that a retry doesn't mistake half-restored data for new data
}

// stepsBeforeRestore returns the steps to take before the restore, which mainly decide whether the current data is saved first. lastStart is the most
// recent start of any instance of the journal's Apps.
func (j Journal) stepsBeforeRestore(keep Keeping, lastStart time.Time) preparationSteps {
	// An instance that was never stopped can write without a new start, until a rollback stops it and begins to restore.
	hasRun := lastStart.After(j.LastStart) || (j.IsDataInUse && !j.IsRestoring)
	isSaveRequested := j.FailedPoint != nil && !j.IsRestoring
	// Ask whether the data would be saved if the failed version had run. Each step below adds its own condition for that.
	wantsData := DecideFailedData(FailedRun{HasRun: true, UserDiscards: keep == KeepNothing}) == SaveFailedData

	// With KeepNoted, the caller is the apply that wrote the journal, and has already recorded there whether to save the data.
	return preparationSteps{
		saveInterrupted:  hasRun && wantsData && keep != KeepNoted,
		saveFailedData:   isSaveRequested && wantsData,
		deleteFailedData: isSaveRequested && !wantsData,
		recordRestoring:  hasRun || !j.IsRestoring,
	}
}
