package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file holds the plan's checks about the safety of data. A "group" is the Apps that are updated together: the services of a stack, or a single App.
// A restore point has snapshots of the group's volumes. A rollback restores them after a failed update, and the user can also "return" to an earlier
// restore point (Plan.RestorePoint).

// Check returns the errors and warnings that a Terraform plan shows about existing data, backups, drills (test restores of a backup) and rehearsals
// (test starts of the new version on a copy of the data). apps holds the rollout plan of each App in the goal. Check changes nothing.
func Check(ctx context.Context, e *rollout.Engine, goal Goal, apps []rollout.Planned) ([]inventory.Problem, error) {
	buildProblems, err := checkBuildForData(ctx, e, goal) // whether the image fits the data that earlier instances have left
	if err != nil {
		return nil, err
	}

	job := goal.newRecoveryJob(e)
	problems, err := job.Check(ctx)
	problems = append(problems, buildProblems...)

	want := apps[0].Want // the first App stands for the group
	rehearses := rollout.Rehearses(apps...)
	enablesRehearsal := want.Rollout.Rehearse && (want.Prior.Config == nil || !want.Prior.Config.Rollout.Rehearse)
	if err == nil && (rehearses || enablesRehearsal) {
		var more []inventory.Problem
		more, err = job.CheckRehearsal(ctx)
		for _, p := range more {
			// A warning that the sandbox differs from the live Apps is normally shown only once. It limits what a rehearsal proves, so show it with each
			// update that is rehearsed.
			if rehearses && p.Kind == app.ShownOnce {
				p.Kind = app.RoutineNotice
			}
			problems = append(problems, p)
		}
	}

	problems = slices.Concat(problems, returnWarnings(apps), follow.VersionWarnings(ctx, e, apps))
	if rehearses {
		problems = append(problems, inventory.Warning("Update is rehearsed", "the new version first starts in a sandbox, on a copy of the data. "+
			"If it fails there, the old version is never stopped").As(app.RoutineNotice))
	}
	if want.Rollout.DiscardsFailedData {
		problems = append(problems, inventory.Warning("A rollback keeps no copy", "with rollout.keep_failed_data = false, a rollback discards what clients "+
			"have written to the new version. This includes the rollback of an earlier, unfinished apply. Remove the argument to keep that data"))
	}

	if errors.Is(err, inventory.ErrRefused) { // a refusal is a finding of the check, whereas any other error means that the check has failed
		return append(problems, inventory.Problem{Err: err}), nil
	}
	return problems, err
}

// returnWarnings tells a user who returns to a restore point which data doesn't return, and whose writes are undone besides their own.
func returnWarnings(apps []rollout.Planned) (all []inventory.Problem) {
	if !slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Plan.RestorePoint != "" }) {
		return nil
	}

	var outside []string
	for _, a := range apps {
		outside = slices.Concat(outside, a.Want.OutsideRestorePoints(a.Plan.Joint), a.Want.Neighbours.Stores)
	}
	if len(outside) > 0 {
		all = append(all, inventory.Warning("Data outside restore points", "the restore point lacks %s. The earlier version starts on the present "+
			"data there. If it can't use that data, restore the data yourself first", inventory.Joined(slices.Compact(slices.Sorted(slices.Values(outside))))))
	}
	if writers := rollout.OtherWriters(apps); writers != "" {
		all = append(all, inventory.Warning("Data has other clients", "the return also undoes what these clients have written since the restore point: %s",
			writers))
	}
	return all
}
