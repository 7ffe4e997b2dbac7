package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file deletes surplus restore points, which are those beyond the retention limits, such as rollout.keep_snapshots. Pruning has two steps, so
// that an apply deletes no existing restore point that its plan didn't announce: PlanPruning predicts the deletions before anything changes, and
// Prune performs them afterwards.
//
// A restore point's Reason names the event before which it was taken: an update to another image (Update) or with the same images (SameImage), a
// return to another restore point (Return), or the rollback of a failed version (Failed). Each reason has its own retention rule.

// keptFailures is the number of restore points with the reason Failed that pruning keeps. The apply's own rollback may add one more.
const keptFailures = 3

// Pruning lists the restore points that an apply may delete. The plan and the apply compute it in the same way, before anything changes.
type Pruning struct {
	ToDelete []Point // the existing restore points that are deleted if the apply succeeds

	changes   []PlannedApp
	keptNames []string // the names of all other existing restore points
}

// PlanPruning predicts which restore points will be surplus once the changes are applied. All changes must belong to the same owner.
func (s *Store) PlanPruning(ctx context.Context, changes []PlannedApp) (Pruning, error) {
	result := Pruning{changes: changes}
	all, present, err := s.readPointsFor(ctx, changes)
	if err != nil {
		return result, err
	}
	all = slices.DeleteFunc(all, func(p Point) bool { return p.isLeftover }) // those of unfinished or rolled-back updates

	// Apply the retention rules as if the apply had already taken its restore points. These come first in the list, as the newest.
	after := map[string]App{}
	for _, c := range changes {
		after[c.Want.App.Name] = c.expectedApp()
	}
	predicted := slices.Concat(expectedPoint(changes, present), pendingFailedPoint(changes, all), all)
	toDelete := surplusSnapshots(predicted, changes[0].Want.Rollout.KeepSnapshots, after, s.Volumes.Clock.Now())

	const ifApplySucceeds = true
	for n, snapshots := range toDelete[len(toDelete)-len(all):] { // skip the predicted restore points, so that n is an index into all
		// If Terraform replaces the resource, it doesn't show the warnings of the creation. The deletions couldn't be announced, so they are left to
		// the next update.
		isSurplus := len(snapshots) > 0 && result.mayDelete(all[n], ifApplySucceeds) && !changes[0].Want.Prior.Replaced
		if isSurplus || changes[0].reusesName(all[n].Name) {
			result.ToDelete = append(result.ToDelete, all[n])
		} else {
			result.keptNames = append(result.keptNames, all[n].Name)
		}
	}
	return result, nil
}

// returnsToPoint reports whether the apply returns to a restore point. Such an apply keeps the other restore points, because the user may want to try
// another one next.
func (p Pruning) returnsToPoint() bool {
	return slices.ContainsFunc(p.changes, func(c PlannedApp) bool { return c.Plan.RestorePoint != "" })
}

// mayDelete reports whether the apply is allowed to delete a surplus restore point.
func (p Pruning) mayDelete(one Point, succeeded bool) bool {
	if slices.Contains(p.keptNames, one.Name) { // the plan didn't announce its deletion
		return false
	}
	if one.Reason == Failed { // prune these even after a failure, or repeated failures would fill the pool
		return true
	}
	return succeeded && !p.returnsToPoint()
}

// Warnings returns the warning that tells the user which restore points the apply will delete.
func (p Pruning) Warnings() []inventory.Problem {
	if len(p.ToDelete) == 0 {
		return nil
	}
	var names []string
	advice := ""
	for _, one := range p.ToDelete {
		if one.Reason == Update || one.Reason == Return {
			advice = ". To keep more from before new images, increase rollout.keep_snapshots"
		}
		names = append(names, one.Name+" ("+one.Describe()+")")
	}
	return []inventory.Problem{inventory.Warning("Restore points will be deleted",
		"a successful update deletes %s. Export what you need first%s", strings.Join(names, "; "), advice).As(app.RoutineNotice)} // part of an ordinary update
}

// reusesName reports whether the update of a single replica will take a restore point with the given name, and so has to delete an existing one.
// Such names contain the generation of the replaced instance, so a destroyed App of the same name may have left a restore point with that very name.
func (c PlannedApp) reusesName(name string) bool {
	return !c.Plan.Joint && c.Plan.Strategy == plan.Recreate && slices.ContainsFunc(c.Plan.Tasks, func(t plan.Task) bool {
		return t.Action == plan.Replace && t.Current.Tags.Generation == c.Observed.NewestGeneration() &&
			name == nameBeforeReplacing(t.Current)
	})
}

// expectedApp describes the App after the change, as far as that is known at plan time.
func (c PlannedApp) expectedApp() App {
	i, want := newestInstance(c.Observed), c.Want
	if i != nil && !c.Plan.Has(plan.Replace) {
		return appRecordOf(i, want.App.Image)
	}
	// want.Expected has the build that Terraform's plan shows for the image.
	return App{Name: want.App.Name, Version: want.App.Version, Image: want.App.Image, Fingerprint: want.Expected.Fingerprint, Digest: want.Expected.Digest}
}

// expectedPoint predicts the restore point that the changes will take. The result has one element, or none if they take no restore point.
func expectedPoint(changes []PlannedApp, volumes []Volume) []Point {
	// Any generation will do in the name, because the retention rules only look at its form.
	p := Point{Name: updatePointName(changes[0].Owner(), 0, ""), Owner: changes[0].Owner(), Reason: SameImage}
	takesPoint := false
	for _, c := range changes {
		i, expected := newestInstance(c.Observed), c.expectedApp()
		stopsOldFirst := c.Plan.Has(plan.Replace) && !c.Want.StartsFirst()
		takesPoint = takesPoint || stopsOldFirst || c.Plan.Joint // Joint: all instances stop at once, for one common restore point
		if i != nil && c.Plan.Has(plan.Replace) && expectsOtherBuild(expected, i) {
			p.Reason = Update
			p.Apps = append(p.Apps, App{Name: expected.Name, Next: &Next{}})
		}
	}
	if !takesPoint || changes[0].Want.LeavesData() { // LeavesData: no new instance can write to the data
		return nil
	}
	p.Volumes = appendUnique(nil, volumes)
	return []Point{p.withFakeSnapshots()}
}

// expectsOtherBuild predicts whether the App gets another build of its image than instance i runs. The apply compares fingerprints (Next.DiffersFrom).
// The fingerprint is unknown until the image is downloaded, so without one, the digests decide, and an unknown digest counts as another build.
func expectsOtherBuild(expected App, i *inventory.Instance) bool {
	if expected.Fingerprint == "" {
		return expected.Digest == "" || expected.Digest != i.Tags.Digest
	}
	return Next{Fingerprint: expected.Fingerprint, Digest: expected.Digest}.DiffersFrom(i)
}

// pendingFailedPoint returns the restore point in which an interrupted rollback has yet to save the data of the failed version, if there is one. The
// apply takes that restore point before it does anything else.
func pendingFailedPoint(changes []PlannedApp, existing []Point) []Point {
	at := slices.IndexFunc(changes, func(c PlannedApp) bool { return c.Observed.Journal != nil })
	if at < 0 || changes[at].Want.Rollout.DiscardsFailedData {
		return nil
	}
	j, err := parseJournal(changes[at].Observed.Journal)
	if err != nil || j.FailedPoint == nil { // an unreadable journal makes the apply fail anyway
		return nil
	}
	if findPoint(existing, j.FailedPointName) != nil {
		return nil
	}
	return []Point{j.FailedPoint.withFakeSnapshots()}
}

// withFakeSnapshots returns p as if it had been taken, with a placeholder snapshot for each of its volumes.
func (p Point) withFakeSnapshots() Point {
	for _, v := range p.Volumes {
		p.snapshots = append(p.snapshots, snapshot{Volume: v})
	}
	return p
}

// readPointsFor returns the restore points of the changes' owner, and the volumes that its Apps use after the changes.
func (s *Store) readPointsFor(ctx context.Context, changes []PlannedApp) (all []Point, present []Volume, err error) {
	current := changes[0].ownersVolumes() // include the current volumes, because the apply's own restore point will name them too
	for _, c := range changes {
		volumes, _, err := s.volumesAfterChange(ctx, c)
		if err != nil {
			return nil, nil, err
		}
		present = append(present, volumes...)
	}
	all, err = s.readPoints(ctx, changes[0].Owner(), appendUnique(slices.Clone(present), current))
	return all, present, err
}

// Prune deletes the surplus restore points after an apply, except for those that the plan has promised to keep. After a failed apply or a return to a
// restore point, it deletes only restore points with the reason Failed.
//
// It returns the fingerprints of the downloaded images that the deleted restore points needed, even together with an error.
func (s *Store) Prune(ctx context.Context, p Pruning, succeeded bool) (map[string]bool, error) {
	mayDeleteAny := succeeded && len(p.changes) > 0 && !p.returnsToPoint()
	if !mayDeleteAny && !slices.ContainsFunc(p.ToDelete, func(one Point) bool { return one.Reason == Failed }) {
		return nil, nil
	}

	changes, running := slices.Clone(p.changes), map[string]App{}
	for n, c := range changes {
		seen, err := s.readApp(ctx, c.Want.App.Name) // volumes may have moved
		if err != nil {
			return nil, err
		}
		changes[n].Observed = seen
		if newestInstance(seen) != nil {
			running[seen.Name] = appRecordOf(newestInstance(seen), c.Want.App.Image)
		}
	}
	all, _, err := s.readPointsFor(ctx, changes)
	if err != nil {
		return nil, err
	}

	images := map[string]bool{}
	for n, snapshots := range surplusSnapshots(all, changes[0].Want.Rollout.KeepSnapshots, running, s.Volumes.Clock.Now()) {
		if len(snapshots) == 0 || !p.mayDelete(all[n], succeeded) {
			// The restore point stays, so remove any expiry date that an earlier release has set on its snapshots, or Incus would delete them.
			if err := s.removeExpiry(ctx, all[n]); err != nil {
				return images, err
			}
			continue
		}
		for _, fingerprint := range all[n].downloadedImages() {
			images[fingerprint] = true
		}
		if err := s.deleteSnapshots(ctx, all[n], snapshots); err != nil {
			return images, err
		}
	}
	return images, nil
}

// removeExpiry removes the expiry date from the snapshots of a restore point. Snapshots taken by earlier releases inherited one from the volume's
// snapshots.expiry.
func (s *Store) removeExpiry(ctx context.Context, p Point) error {
	for _, snap := range p.snapshots {
		if !snap.hasExpiry || snap.isOnSpare() {
			continue
		}
		if err := s.Incus.UseTarget(snap.Node).KeepStoragePoolVolumeSnapshot(ctx, snap.Pool, snap.storedOn, snap.snapshotName); err != nil {
			return fmt.Errorf("could not remove the expiry date from the snapshots of volume %s: %w", snap.storedOn, err)
		}
	}
	return nil
}
