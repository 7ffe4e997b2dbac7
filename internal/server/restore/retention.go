package restore

import (
	"slices"
	"time"
)

// wayBack is how long the restore point from before an App's present image is kept, because damage by an update is often noticed only days later.
const wayBack = 7 * 24 * time.Hour

// surplusSnapshots applies the retention rules to the restore points in all, which must be sorted newest first. For each restore point, it returns the
// snapshots to delete. keep is rollout.keep_snapshots, and running describes the Apps as they run now, keyed by name.
//
// Each volume keeps:
//   - The latest `keep` restore points of updates to another image. A restore point from before a return is kept without counting, until an update
//     follows it.
//   - Unless keep is 0, the latest restore point of an update that kept its images, and the restore points found by pointsOfRunningVersions.
//   - Unless keep is 0, the restore points found by recentWaysBack. That is at most one more for each App.
//   - The latest keptFailures restore points with the reason Failed.
//
// An incomplete restore point never counts towards these limits.
func surplusSnapshots(all []Point, keep int, running map[string]App, now time.Time) [][]snapshot {
	var (
		result         = make([][]snapshot, len(all))
		limits         = map[Reason]int{Update: keep, SameImage: min(keep, 1), Failed: keptFailures}
		countedVolumes = map[Reason][]Volume{} // lists a volume once for each restore point that counts towards its limit
		isProtected    = pointsOfRunningVersions(all, running)
		isWayBack      = recentWaysBack(all, running, now)
		hasNewerUpdate bool // the loop has passed a newer restore point of an update
	)
	for n, p := range all {
		kind := p.Reason
		switch {
		case p.isLeftover:
			result[n] = p.snapshots
			continue
		case kind == Failed: // has its own limit
		case !p.isAutoPruned(), // not taken for an update
			kind == Return && !hasNewerUpdate, // the user may still want to undo the return
			isProtected[n] && keep > 0:
			continue // keep it without counting it
		case kind != SameImage: // all remaining reasons count as an update to another image
			kind, hasNewerUpdate = Update, true
		}

		// isAtLimit reports whether a snapshot's volume already has as many newer restore points of this kind as it may keep.
		isAtLimit := func(one snapshot) bool {
			return len(slices.DeleteFunc(slices.Clone(countedVolumes[kind]), func(v Volume) bool { return !v.sameAs(one.Volume) })) >= limits[kind]
		}
		if isWayBack[n] && keep > 0 && slices.ContainsFunc(p.snapshots, isAtLimit) {
			continue
		}
		if p.IsJoint && slices.ContainsFunc(p.snapshots, isAtLimit) {
			result[n] = p.snapshots // a joint restore point is deleted as a whole
			continue
		}
		result[n] = slices.DeleteFunc(slices.Clone(p.snapshots), func(one snapshot) bool { return !isAtLimit(one) })
		if p.isComplete() {
			countedVolumes[kind] = append(countedVolumes[kind], p.Volumes...)
		}
	}
	return result
}

// recentWaysBack finds, for each running App, the restore point from before its present image, unless that is older than wayBack. The result contains
// indexes into all.
func recentWaysBack(all []Point, running map[string]App, now time.Time) map[int]bool {
	found := map[int]bool{}
	for name := range running {
		n := slices.IndexFunc(all, func(p Point) bool {
			recorded, _ := p.App(name)
			return recorded.Next != nil && p.Reason != Failed && p.isUsable()
		})
		if n >= 0 && now.Sub(all[n].Time) < wayBack {
			found[n] = true
		}
	}
	return found
}

// pointsOfRunningVersions handles Apps that were updated and later switched back to an earlier version. For each, it finds the latest restore point
// from before the App left the version that it runs now. That restore point is worth keeping, because the version may be unable to use the data that
// other versions have written. The result contains indexes into all.
func pointsOfRunningVersions(all []Point, running map[string]App) map[int]bool {
	found := map[int]bool{}
	for name, now := range running {
		var later *Next // the App's image at the next newer restore point
		for n, p := range all {
			recorded, there := p.App(name)
			if !there || !p.isUsable() || !p.isAutoPruned() {
				continue
			}
			// Earlier releases didn't record which image came next. Take it from the next newer restore point, if that has another build.
			if recorded.Next == nil && later != nil && p.Reason != SameImage &&
				(later.Fingerprint != recorded.Fingerprint || later.Version != recorded.Version) {
				recorded.Next = later
			}
			if recorded.runsAgainAs(now) {
				found[n] = true
				break
			}
			later = &Next{Version: recorded.Version, Image: recorded.Image, Fingerprint: recorded.Fingerprint}
		}
	}
	return found
}

// runsAgainAs reports whether the App switched to another build after the restore point, and is now back on the build that it had then. A matching
// version or image name suffices, because the tag may point to a newer build by now.
func (a App) runsAgainAs(now App) bool {
	if a.Next == nil {
		return false
	}
	changedBack := func(then, next, now string) bool { return then != "" && then != next && then == now }
	// The record doesn't store the next digest, so for digests, it is enough that the recorded one matches the current one.
	return changedBack(a.Fingerprint, a.Next.Fingerprint, now.Fingerprint) || changedBack(a.Digest, "", now.Digest) ||
		changedBack(a.Version, a.Next.Version, now.Version) || changedBack(a.Image, a.Next.Image, now.Image)
}
