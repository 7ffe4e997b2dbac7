package operation

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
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

	problems = slices.Concat(problems, unprotectedDataWarnings(apps), foreignDataWarnings(apps), lostWriteWarnings(apps), follow.VersionWarnings(ctx, e, apps))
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

// unprotectedDataWarnings warns about data that the update can change but that restore points don't cover, such as a mounted folder of the server.
func unprotectedDataWarnings(apps []rollout.Planned) []inventory.Problem {
	exists := func(a rollout.Planned) bool { return !a.Want.Prior.New }
	// An update can change data if it starts new instances that can write to the data. Plan.Joint means that the group's new instances start together.
	mayChangeData := func(a rollout.Planned) bool {
		return !a.Want.LeavesData() && (a.Plan.Has(plan.Replace) || a.Plan.Joint)
	}
	if !slices.ContainsFunc(apps, exists) || !slices.ContainsFunc(apps, mayChangeData) {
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
	if slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Plan.RestorePoint != "" }) { // the apply returns to a restore point
		return []inventory.Problem{inventory.Warning(title, "the restore point lacks %s. The earlier version starts on the present data there. "+
			"If it can't use that data, restore the data yourself first", names)}
	}
	return []inventory.Problem{inventory.Warning(title, "a rollback doesn't restore %s. What a failed version changes there stays. "+
		"Back that data up before you apply, or move it into a local volume", names)}
}

// foreignDataWarnings warns if the update can change data of other stacks, for example a database on a shared network.
func foreignDataWarnings(apps []rollout.Planned) []inventory.Problem {
	var stores []string
	for _, a := range apps {
		stores = append(stores, a.Want.Neighbours.Stores...) // the data of other stacks that the service can write to
	}
	startsNewInstances := func(a rollout.Planned) bool { return a.Plan.Has(plan.Replace) || a.Plan.Joint }
	if len(stores) == 0 || !slices.ContainsFunc(apps, startsNewInstances) {
		return nil
	}

	names := inventory.Joined(slices.Compact(slices.Sorted(slices.Values(stores))))
	return []inventory.Problem{inventory.Warning("Database outside restore points", "over a shared network, it reaches %s. Its restore points "+
		"lack that data, so what another version changes there stays. If it uses that data, back the data up before you apply", names)}
}

// lostWriteWarnings warns about clients outside the group whose writes would be lost in a rollback or a return to a restore point.
func lostWriteWarnings(apps []rollout.Planned) []inventory.Problem {
	writers := rollout.OtherWriters(apps)
	if writers == "" {
		return nil
	}

	warning := func(format string) inventory.Problem {
		return inventory.Warning("Data has other clients", format, writers)
	}
	mayRestore := func(a rollout.Planned) bool {
		recreates := a.Plan.Strategy == plan.Recreate && a.Plan.Has(plan.Replace) && !a.Want.LeavesData()
		return recreates || a.Want.Stack == plan.StackRecreate
	}
	switch {
	// The apply returns to a restore point.
	case slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Plan.RestorePoint != "" }):
		return []inventory.Problem{warning("the return also undoes what these clients have written since the restore point: %s")}
	// An earlier update was interrupted: its journal, the record of its progress, still exists.
	case slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Seen.Journal != nil }):
		return []inventory.Problem{warning("a rollback of the interrupted update also undoes what these clients have written since: %s")}
	case !slices.ContainsFunc(apps, mayRestore):
		return nil
	}

	found := warning("a rollback also undoes what these clients write during the update: %s")
	// Unless other stacks use a database of this group, the client is most likely a proxy, so the warning is only a routine remark.
	if !slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Want.Neighbours.OfDatabase }) {
		found.Kind = app.RoutineNotice
	}
	return []inventory.Problem{found}
}
