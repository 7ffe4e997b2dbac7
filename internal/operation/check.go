package operation

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Check returns the problems of a plan with backups, drills and rehearsals. apps has the plans of the request's Apps. It changes nothing.
func Check(ctx context.Context, e *rollout.Engine, q Request, apps []rollout.Planned) ([]inventory.Problem, error) {
	job := q.backupJob(e)
	all, err := job.Check(ctx)
	want := apps[0].Want
	rehearses := rollout.Rehearses(apps...)
	turnsOn := want.Rollout.Rehearse && (want.Prior.Config == nil || !want.Prior.Config.Rollout.Rehearse)
	if err == nil && (rehearses || turnsOn) {
		var more []inventory.Problem
		more, err = job.CheckRehearsal(ctx)
		all = append(all, more...)
	}
	if rehearses {
		all = append(all, inventory.Notice("Update is rehearsed", "the new version first starts in a sandbox, on a copy of the data. "+
			"If it fails there, the old version is never stopped").As(inventory.Routine))
	}
	if want.Rollout.DiscardsFailedData {
		all = append(all, inventory.Notice("A rollback keeps no copy", "with rollout.keep_failed_data = false, a rollback discards what clients "+
			"have written to the new version. So does the rollback of an earlier apply that has not ended. Remove the argument to keep that data"))
	}
	if errors.Is(err, inventory.ErrRefused) {
		return append(all, inventory.Problem{Err: err}), nil
	}
	return all, err
}
