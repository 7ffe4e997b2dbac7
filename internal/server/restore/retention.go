package restore

import "slices"

// surplus returns the snapshots to delete, for each of the restore points, which are sorted newest first. running has the Apps by name.
// Each volume keeps:
//   - `keep` restore points of updates to another image. One from before a return doesn't count until an update follows it.
//   - unless keep is 0, the latest one of an update that kept its images, and for each App the latest one whose version runs again.
//   - keptFailures restore points with the reason Failed.
//
// An incomplete restore point never counts.
func surplus(all []Point, keep int, running map[string]App) [][]snapshot {
	var (
		result  = make([][]snapshot, len(all))
		limits  = map[Reason]int{Update: keep, SameImage: min(keep, 1), Failed: keptFailures}
		kept    = map[Reason][]Volume{} // once for each restore point that counts
		again   = runningAgain(all, running)
		updated bool
	)
	for n, p := range all {
		kind := p.Reason
		switch {
		case p.leftover:
			result[n] = p.snapshots
			continue
		case kind == Failed:
		case !p.automatic(), kind == Return && !updated, again[n] && keep > 0:
			continue
		case kind != SameImage:
			kind, updated = Update, true
		}
		full := func(one snapshot) bool {
			return len(slices.DeleteFunc(slices.Clone(kept[kind]), func(v Volume) bool { return !v.is(one.Volume) })) >= limits[kind]
		}
		if p.Joint && slices.ContainsFunc(p.snapshots, full) {
			result[n] = p.snapshots
			continue
		}
		result[n] = slices.DeleteFunc(slices.Clone(p.snapshots), func(one snapshot) bool { return !full(one) })
		if p.complete() {
			kept[kind] = append(kept[kind], p.Volumes...)
		}
	}
	return result
}

// runningAgain finds the latest restore point of each App from before it left the version that it runs now. That version may not be able to use
// what the others have written.
func runningAgain(all []Point, running map[string]App) map[int]bool {
	found := map[int]bool{}
	for name, now := range running {
		var later *Next // the App in the next restore point
		for n, p := range all {
			then, there := p.App(name)
			if !there || !p.usable() || !p.automatic() {
				continue
			}
			if then.Next == nil && later != nil && p.Reason != SameImage && (later.Fingerprint != then.Fingerprint || later.Version != then.Version) {
				then.Next = later // earlier releases have not recorded it
			}
			if then.runsAgainAs(now) {
				found[n] = true
				break
			}
			later = &Next{Version: then.Version, Image: then.Image, Fingerprint: then.Fingerprint}
		}
	}
	return found
}

// runsAgainAs reports whether an App has left its build after the restore point, and has it now. A tag may have got a new build meanwhile.
func (a App) runsAgainAs(now App) bool {
	if a.Next == nil {
		return false
	}
	back := func(then, next, now string) bool { return then != "" && then != next && then == now }
	return back(a.Fingerprint, a.Next.Fingerprint, now.Fingerprint) || back(a.Digest, "", now.Digest) ||
		back(a.Version, a.Next.Version, now.Version) || back(a.Image, a.Next.Image, now.Image)
}
