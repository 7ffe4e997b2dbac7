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
	committed := slices.ContainsFunc(instances, func(i *inventory.Instance) bool { return i.Config[app.KeyCommitted] == j.Group })
	switch {
	case committed && !j.Restoring:
		return endCommitted
	case !j.isSafeToRestore(instances):
		return endSetAside
	}
	return endRestored
}

// isSafeToRestore reports whether the old instances are still as the rollout has left them. If the user has since started one of them, or has deleted
// them all, the volumes contain data that must not be overwritten.
func (j Journal) isSafeToRestore(instances []*inventory.Instance) bool {
	old := slices.DeleteFunc(slices.Clone(instances), func(i *inventory.Instance) bool { return i.SuspendedFor() != j.Name })
	return (len(old) > 0 || !j.Replaces) && !slices.ContainsFunc(old, (*inventory.Instance).WasSuspended)
}

// preparationSteps selects the steps that Resolve takes before it restores the volumes. They run in the order of the fields.
type preparationSteps struct {
	keepInterrupted bool // save the data that instances have written since the journal was opened as a restore point
	keepServed      bool // take the restore point Journal.Served, which saves what clients have written to the failed version
	deleteServed    bool // delete the snapshots that an earlier attempt has taken for Journal.Served
	recordRestoring bool // set Journal.Restoring, so that a retry doesn't mistake half-restored data for new data
}

// beforeRestore returns the steps to take before the restore, which mainly decide whether the current data is saved first. lastStart is the most
// recent start of any instance of the journal's Apps.
func (j Journal) beforeRestore(keep Keeping, lastStart time.Time) preparationSteps {
	hasRun := lastStart.After(j.LastStart) || (j.InUse && !j.Restoring)
	served := j.Served != nil && !j.Restoring
	saves := DecideFailedData(FailedRun{HasRun: true, UserDiscards: keep == KeepNothing, Joint: true}) == SaveFailedData

	// With KeepNoted, the caller is the apply that wrote the journal, and has already recorded in j.Served whether to save the data.
	return preparationSteps{
		keepInterrupted: hasRun && saves && keep != KeepNoted,
		keepServed:      served && saves,
		deleteServed:    served && !saves,
		recordRestoring: hasRun || !j.Restoring,
	}
}
