package follow

import (
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file implements min_age, which delays an update until the new build has existed for a minimum time. It works on the pending builds: those
// that a tag has pointed to since the running build, oldest first. The time of the last refresh (Tag.CheckedAt) serves as the current time.
// A build's age counts from its AgeStart, which is its creation date or, if that date is not trusted, the time at which a refresh first saw it (FirstSeen).

const timeLayout = "2006-01-02 15:04 UTC"

// EligibleAt returns the time at which a build is old enough, if its age counts from since. It subtracts a small tolerance, so that a nightly job that
// runs a few seconds early doesn't have to wait for another night.
func EligibleAt(since time.Time, minAge time.Duration) time.Time {
	return since.Add(minAge - min(time.Hour, minAge/24))
}

// newestEligible returns the newest pending build of a moved tag that has reached MinAge, or the running build if there is none. The warnings describe
// the newer builds that are still too young or that the registry has deleted. all holds the records of all the workload's images.
func (p Policy) newestEligible(t Tag, all map[string]Record) (Build, app.Warnings) {
	chosen := t.Running
	var (
		young           []PendingBuild
		deletedWarnings app.Warnings
	)

	for _, build := range t.Pending {
		build = t.alignWithRelease(build, all)
		isOldEnough := !t.CheckedAt.Before(EligibleAt(build.AgeStart, p.MinAge))
		switch {
		case isOldEnough && build.IsDeleted:
			deletedWarnings = app.Warnings{app.Warningf(app.HeldTitle, "%q is not updated to %s: the registry has deleted that release since the tag "+
				"moved on. If it always does, no build reaches min_age. Lower min_age, or follow a tag that moves less often.", t.Image, build.Build)}
		case isOldEnough: // this build supersedes the older ones, including those that were deleted
			chosen = build.Build
			deletedWarnings = nil
		case !build.IsDeleted:
			young = append(young, build)
		}
	}

	if len(young) == 0 || p.IsNightlyCheck {
		return chosen, deletedWarnings
	}
	return chosen, append(deletedWarnings, p.waitingWarnings(t, young)...)
}

// alignWithRelease adjusts a pending build so that the images of one release, such as a server and its worker, are updated together. Another image
// belongs to the same release if it runs the same version and has a pending build with the same version. The result gets the age of the youngest of
// these builds, and counts as deleted if the registry has deleted that version of any of the images.
func (t Tag) alignWithRelease(build PendingBuild, all map[string]Record) PendingBuild {
	hasNewVersion := build.Version != t.Running.Version
	for image, other := range all {
		// Find the other image's counterpart of build. If build merely rebuilds the running version, several builds may have that version, so the
		// counterpart must also have been found by the same refresh.
		index := slices.IndexFunc(other.Pending, func(o PendingBuild) bool {
			return o.Version == build.Version && (hasNewVersion || o.FirstSeen.Equal(build.FirstSeen))
		})
		// Skip the image itself, and the images of other releases.
		if image == t.Image || other.Running.Version != t.Running.Version || index < 0 {
			continue
		}

		if since := other.Pending[index].AgeStart; since.After(build.AgeStart) {
			build.AgeStart = since
		}
		isVersionAvailable := slices.ContainsFunc(other.Pending, func(o PendingBuild) bool { return o.Version == build.Version && !o.IsDeleted })
		build.IsDeleted = build.IsDeleted || !isVersionAvailable
	}
	return build
}

// waitingWarnings tells the user when the builds that are still too young will be eligible. young is ordered oldest first.
func (p Policy) waitingWarnings(t Tag, young []PendingBuild) app.Warnings {
	until := func(s PendingBuild) string {
		return EligibleAt(s.AgeStart, p.MinAge).Add(time.Minute - 1).UTC().Format(timeLayout) // rounded up to a full minute
	}
	oldest, newest := young[0], young[len(young)-1]

	all := app.Warnings{app.Warningf(app.WaitsTitle, "%q: the build %s waits for min_age until %s.", t.Image, oldest.Build, until(oldest))}
	if oldest.AgeStart.Equal(oldest.FirstSeen) { // the build's own creation date was not trusted
		all[0].Text += " That counts from the first apply that sees it, because its date may be false."
	}
	if len(young) > 1 {
		all[0].Text += fmt.Sprintf(" The tag has moved on to %s, which waits until %s.", newest.Build, until(newest))
	}
	if newest.FirstSeen.Equal(t.CheckedAt) { // the latest refresh has found this build, so the state doesn't have it yet
		all.Addf(app.WaitsTitle, "Apply this plan even if it has no changes, so that the state remembers what waits.")
	}
	return all
}
