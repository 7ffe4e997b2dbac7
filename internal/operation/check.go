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

// Check returns the problems of a plan with backups, drills and rehearsals. apps has the plans of the request's Apps. It changes nothing.
func Check(ctx context.Context, e *rollout.Engine, q Goal, apps []rollout.Planned) ([]inventory.Problem, error) {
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
			if rehearses && p.Kind == app.Once { // it limits what this rehearsal shows
				p.Kind = app.Routine
			}
			all = append(all, p)
		}
	}
	all = slices.Concat(all, unprotected(apps), otherStores(apps), otherWriters(apps), follow.VersionWarnings(ctx, e, apps))
	if rehearses {
		all = append(all, inventory.Warning("Update is rehearsed", "the new version first starts in a sandbox, on a copy of the data. "+
			"If it fails there, the old version is never stopped").As(app.Routine))
	}
	if want.Rollout.DiscardsFailedData {
		all = append(all, inventory.Warning("A rollback keeps no copy", "with rollout.keep_failed_data = false, a rollback discards what clients "+
			"have written to the new version. This includes the rollback of an earlier, unfinished apply. Remove the argument to keep that data"))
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
		return []inventory.Problem{inventory.Warning(title, "the restore point lacks %s. The earlier version starts on the present data there. "+
			"If it can't use that data, restore the data yourself first", names)}
	}
	return []inventory.Problem{inventory.Warning(title, "a rollback doesn't restore %s. What a failed version changes there stays. "+
		"Back that data up before you apply, or move it into a local volume", names)}
}

// otherStores names the data of other stacks that an update can change.
func otherStores(apps []rollout.Planned) []inventory.Problem {
	var stores []string
	for _, a := range apps {
		stores = append(stores, a.Want.Neighbours.Stores...)
	}
	updates := func(a rollout.Planned) bool { return a.Plan.Has(plan.Replace) || a.Plan.Joint }
	if len(stores) == 0 || !slices.ContainsFunc(apps, updates) {
		return nil
	}

	names := inventory.Joined(slices.Compact(slices.Sorted(slices.Values(stores))))
	return []inventory.Problem{inventory.Warning("Database outside restore points", "over a shared network, it reaches %s. Its restore points "+
		"lack that data, so what another version changes there stays. If it uses that data, back the data up before you apply", names)}
}

// otherWriters names the clients whose writes the apply may undo.
func otherWriters(apps []rollout.Planned) []inventory.Problem {
	writers := rollout.OtherWriters(apps)
	if writers == "" {
		return nil
	}

	notice := func(format string) inventory.Problem {
		return inventory.Warning("Data has other clients", format, writers)
	}
	mayRestore := func(a rollout.Planned) bool {
		recreates := a.Plan.Strategy == plan.Recreate && a.Plan.Has(plan.Replace) && !a.Want.LeavesData()
		return recreates || a.Want.Stack == plan.StackRecreate
	}
	switch {
	case slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Plan.RestorePoint != "" }):
		return []inventory.Problem{notice("the return also undoes what these clients have written since the restore point: %s")}
	case slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Seen.Journal != nil }):
		return []inventory.Problem{notice("a rollback of the interrupted update also undoes what these clients have written since: %s")}
	case !slices.ContainsFunc(apps, mayRestore):
		return nil
	}

	found := notice("a rollback also undoes what these clients write during the update: %s")
	if !slices.ContainsFunc(apps, func(a rollout.Planned) bool { return a.Want.Neighbours.OfDatabase }) { // most often a proxy
		found.Kind = app.Routine
	}
	return []inventory.Problem{found}
}
