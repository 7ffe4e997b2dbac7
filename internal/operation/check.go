package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Check returns the problems of a plan with backups, drills and rehearsals. apps has the plans of the request's Apps. It changes nothing.
func Check(ctx context.Context, e *rollout.Engine, q Request, apps []rollout.Planned) ([]inventory.Problem, error) {
	inherited, err := checkInheritance(ctx, e, q)
	if err != nil {
		return nil, err
	}

	job := q.backupJob(e)
	all, err := job.Check(ctx)
	all = append(all, inherited...)
	want := apps[0].Want
	rehearses := rollout.Rehearses(apps...)
	turnsOn := want.Rollout.Rehearse && (want.Prior.Config == nil || !want.Prior.Config.Rollout.Rehearse)
	if err == nil && (rehearses || turnsOn) {
		var more []inventory.Problem
		more, err = job.CheckRehearsal(ctx)
		for _, p := range more {
			if rehearses && p.Kind == inventory.Once { // it limits what this rehearsal shows
				p.Kind = inventory.Routine
			}
			all = append(all, p)
		}
	}
	all = append(all, unprotected(apps)...)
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

// unprotected names the data that an update can change, and that its restore point lacks.
func unprotected(apps []rollout.Planned) []inventory.Problem {
	exists := func(a rollout.Planned) bool { return !a.Want.Prior.New }
	updates := func(a rollout.Planned) bool {
		return !a.Want.LeavesData() && (a.Plan.Has(plan.Replace) || a.Plan.Joint)
	}
	if !slices.ContainsFunc(apps, exists) || !slices.ContainsFunc(apps, updates) {
		return nil
	}

	var outside []string
	for _, a := range apps {
		outside = append(outside, a.Want.OutsideRestorePoints(a.Plan.Joint)...)
	}
	if len(outside) == 0 {
		return nil
	}

	const title = "Data outside restore points"
	names := inventory.Joined(slices.Compact(slices.Sorted(slices.Values(outside))))
	if slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Plan.RestorePoint != "" }) {
		return []inventory.Problem{inventory.Notice(title, "the restore point lacks %s. The earlier version starts on the present data there. "+
			"If it can't use that data, restore the data yourself first", names)}
	}
	return []inventory.Problem{inventory.Notice(title, "a rollback doesn't restore %s. What a failed version changes there stays. "+
		"Back that data up before you apply, or move it into a volume", names)}
}
