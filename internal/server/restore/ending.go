package restore

import (
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// ending is how Resolve ends the rollout of a journal.
type ending string

const (
	endCommitted ending = "committed" // the data stays, and so does the restore point
	endSetAside  ending = "set aside" // the data stays, and the restore point gets a name that no apply deletes
	endRestored  ending = "restored"  // the data returns to the restore point
)

// ending decides from the instances of all Apps of the journal.
func (j Journal) ending(instances []*inventory.Instance) ending {
	committed := slices.ContainsFunc(instances, func(i *inventory.Instance) bool { return i.Config[app.KeyCommitted] == j.Group })
	switch {
	case committed && !j.Restoring:
		return endCommitted
	case !j.awaited(instances):
		return endSetAside
	}
	return endRestored
}

// awaited reports whether the old instances still wait for their data. If a user has started one, or has deleted all, the volumes have data
// that must not be overwritten.
func (j Journal) awaited(instances []*inventory.Instance) bool {
	old := slices.DeleteFunc(slices.Clone(instances), func(i *inventory.Instance) bool { return i.SuspendedFor() != j.Name })
	return (len(old) > 0 || !j.Replaces) && !slices.ContainsFunc(old, (*inventory.Instance).WasSuspended)
}

// preparationSteps lists the steps that Resolve takes before it restores, in this order.
type preparationSteps struct {
	keepInterrupted bool // take a restore point of what instances have written since the journal
	keepServed      bool // take the restore point Journal.Served
	deleteServed    bool // delete what exists of it
	noteRestoring   bool // write the journal again, so that a retry doesn't take half-restored data for new data
}

// beforeRestore decides whether the data that a restore discards is kept. lastStart is the latest start of any instance of the Apps.
func (j Journal) beforeRestore(keep Keeping, lastStart time.Time) preparationSteps {
	ran := lastStart.After(j.LastStart) || (j.InUse && !j.Restoring)
	served := j.Served != nil && !j.Restoring
	saves := DecideFailedData(FailedRun{HasRun: true, UserDiscards: keep == KeepNothing, Joint: true}) == SaveFailedData
	return preparationSteps{
		keepInterrupted: ran && saves && keep != KeepNoted, // the apply that has written the journal has recorded its decision in Served
		keepServed:      served && saves,
		deleteServed:    served && !saves,
		noteRestoring:   ran || !j.Restoring,
	}
}
