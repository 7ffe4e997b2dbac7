package restore

import (
	"context"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// keptFailures is the number of restore points with the reason Failed that an apply leaves. Its own rollback may add one.
const keptFailures = 3

// Pruning names the restore points that an apply may delete. It is found before the apply changes anything, and in the same way for the plan.
type Pruning struct {
	Named []Point // the existing restore points that are deleted if the apply succeeds

	changes []PlannedApp
	kept    []string // the names of the other ones
}

// PlanPruning finds what the changes of one owner's Apps will make surplus.
func (s *Store) PlanPruning(ctx context.Context, changes []PlannedApp) (Pruning, error) {
	result := Pruning{changes: changes}
	all, present, err := s.readFor(ctx, changes)
	if err != nil {
		return result, err
	}
	all = slices.DeleteFunc(all, func(p Point) bool { return p.leftover })
	after := map[string]App{}
	for _, c := range changes {
		after[c.Want.App.Name] = c.expected()
	}
	gone := surplus(slices.Concat(expectedPoint(changes, present), owedPoint(changes, all), all), changes[0].Want.Rollout.KeepSnapshots, after)

	for n, snapshots := range gone[len(gone)-len(all):] {
		// Terraform shows no warning about the creation in a replacement, so that leaves the restore points to the next update.
		isSurplus := len(snapshots) > 0 && result.mayDelete(all[n], true) && !changes[0].Want.Prior.Replaced
		if isSurplus || changes[0].reuses(all[n].Name) {
			result.Named = append(result.Named, all[n])
		} else {
			result.kept = append(result.kept, all[n].Name)
		}
	}
	return result, nil
}

// returns reports whether the apply returns to a restore point. The user may want to try another one next.
func (p Pruning) returns() bool {
	return slices.ContainsFunc(p.changes, func(c PlannedApp) bool { return c.Plan.RestorePoint != "" })
}

// mayDelete reports whether an apply deletes a restore point that is surplus.
func (p Pruning) mayDelete(one Point, succeeded bool) bool {
	if slices.Contains(p.kept, one.Name) { // the plan has not named it
		return false
	}
	if one.Reason == Failed { // otherwise failures would fill the pool
		return true
	}
	return succeeded && !p.returns()
}

// Warnings names the restore points for the plan.
func (p Pruning) Warnings() []inventory.Problem {
	if len(p.Named) == 0 {
		return nil
	}
	var names []string
	more := ""
	for _, one := range p.Named {
		if one.Reason == Update || one.Reason == Return {
			more = ". To keep more from before new images, increase rollout.keep_snapshots"
		}
		names = append(names, one.Name+" ("+one.Describe()+")")
	}
	return []inventory.Problem{inventory.Warning("Restore points will be deleted",
		"a successful update deletes %s. Export what you need first%s", strings.Join(names, "; "), more).As(app.Routine)}
}

// reuses reports whether the update of a single replica needs the name of a restore point. A destroyed App of the same name may have taken it.
func (c PlannedApp) reuses(name string) bool {
	return !c.Plan.Joint && c.Plan.Strategy == plan.Recreate && slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool {
		return t.Action == plan.Replace && t.Current.Tags.Generation == c.Seen.NewestGeneration() &&
			name == nameBefore(t.Current)
	})
}

// expected describes an App after a change, as far as a plan can tell.
func (c PlannedApp) expected() App {
	i, want := newest(c.Seen), c.Want
	if i != nil && !c.Plan.Has(plan.Replace) {
		return appOf(i, want.App.Image)
	}
	return App{Name: want.App.Name, Version: want.App.Version, Image: want.App.Image, Fingerprint: want.Expected.Fingerprint, Digest: want.Expected.Digest}
}

// expectedPoint returns the restore point that the changes will take, if any.
func expectedPoint(changes []PlannedApp, volumes []Volume) []Point {
	p := Point{Name: nameOf(changes[0].Owner(), 0, ""), Owner: changes[0].Owner(), Reason: SameImage}
	takes := false
	for _, c := range changes {
		i, then := newest(c.Seen), c.expected()
		takes = takes || (c.Plan.Has(plan.Replace) && !c.Want.StartsFirst()) || c.Plan.Joint
		if i != nil && c.Plan.Has(plan.Replace) && then.Fingerprint != i.Tags.Image && (then.Digest == "" || then.Digest != i.Tags.Digest) {
			p.Reason = Update
		}
	}
	if !takes || changes[0].Want.LeavesData() {
		return nil
	}
	p.Volumes = withVolumes(nil, volumes)
	return []Point{p.asTaken()}
}

// owedPoint returns the restore point that an interrupted rollback has yet to take, if any. The apply takes it before anything else.
func owedPoint(changes []PlannedApp, existing []Point) []Point {
	at := slices.IndexFunc(changes, func(c PlannedApp) bool { return c.Seen.Journal != nil })
	if at < 0 || changes[at].Want.Rollout.DiscardsFailedData {
		return nil
	}
	j, err := parseJournal(changes[at].Seen.Journal)
	if err != nil || j.Served == nil { // the apply stops at a journal that it can't read
		return nil
	}
	if named(existing, j.ServedName) != nil {
		return nil
	}
	return []Point{j.Served.asTaken()}
}

// asTaken returns the restore point with a snapshot of each of its volumes.
func (p Point) asTaken() Point {
	for _, v := range p.Volumes {
		p.snapshots = append(p.snapshots, snapshot{Volume: v})
	}
	return p
}

// readFor returns the restore points of the changes' owner, and the volumes that its Apps use after the changes.
func (s *Store) readFor(ctx context.Context, changes []PlannedApp) (all []Point, present []Volume, err error) {
	former := changes[0].ownersVolumes() // after the apply, the new restore point names these too
	for _, c := range changes {
		volumes, _, err := s.volumesAfter(ctx, c)
		if err != nil {
			return nil, nil, err
		}
		present = append(present, volumes...)
	}
	all, err = s.read(ctx, changes[0].Owner(), withVolumes(slices.Clone(present), former))
	return all, present, err
}

// Prune deletes the surplus restore points after an apply, except those that its plan has not named. After a failure or a return, it deletes only
// those with the reason Failed. It returns the downloaded images that they needed, also after an error.
func (s *Store) Prune(ctx context.Context, p Pruning, succeeded bool) (map[string]bool, error) {
	deletesAll := succeeded && len(p.changes) > 0 && !p.returns()
	if !deletesAll && !slices.ContainsFunc(p.Named, func(one Point) bool { return one.Reason == Failed }) {
		return nil, nil
	}

	changes, running := slices.Clone(p.changes), map[string]App{}
	for n, c := range changes {
		seen, err := s.readApp(ctx, c.Want.App.Name) // volumes may have moved
		if err != nil {
			return nil, err
		}
		changes[n].Seen = seen
		if newest(seen) != nil {
			running[seen.Name] = appOf(newest(seen), c.Want.App.Image)
		}
	}
	all, _, err := s.readFor(ctx, changes)
	if err != nil {
		return nil, err
	}

	images := map[string]bool{}
	for n, snapshots := range surplus(all, changes[0].Want.Rollout.KeepSnapshots, running) {
		if len(snapshots) == 0 || !p.mayDelete(all[n], succeeded) {
			if err := s.removeExpiry(ctx, all[n]); err != nil {
				return images, err
			}
			continue
		}
		for _, fingerprint := range all[n].images() {
			images[fingerprint] = true
		}
		if err := s.delete(ctx, all[n], snapshots); err != nil {
			return images, err
		}
	}
	return images, nil
}
