package life

import (
	"slices"
	"strings"
)

// This file contains the invariants for restore points, the volume snapshots that the provider takes before an update and prunes later.

// checkRestorePoints checks which restore points an apply has deleted, and records the new ones. By applying, the user has agreed to lose the restore
// points that the plan lists for deletion, along with any writes that exist only there.
func (l *life) checkRestorePoints(run Run, before, after observation) {
	named := pointsAnnouncedForDeletion(run, before)
	l.clients.allowLoss(func(text string) bool {
		return slices.ContainsFunc(named, func(point string) bool { return before.points[point][text] }) && !after.contains(text)
	})

	if run.Killed || l.interrupted["shop"] {
		clear(l.lastPointOfVersion)
	}
	for _, w := range catalog {
		for _, owner := range []string{w.name, alternateName(w.name)} {
			if !run.Killed && !l.interrupted[w.name] {
				l.checkDeletedPoints(owner, named, before, after)
			}
			l.recordNewPoints(owner, run, before, after)
		}
	}
}

// pointsAnnouncedForDeletion returns the restore points that the plan's warnings list for deletion.
func pointsAnnouncedForDeletion(run Run, before observation) (named []string) {
	for _, m := range run.Planned {
		for point := range before.points {
			if _, text, _ := strings.Cut(m.Title+m.Text, "Restore points will be deleted"); strings.Contains(text, " "+point+" (") {
				named = append(named, point)
			}
		}
	}
	return named
}

// checkDeletedPoints checks that the apply has deleted only the restore points of owner that are in named, or that are left over from a rollback. If
// shop has returned to an earlier version, the last restore point with that version's data must also be kept.
func (l *life) checkDeletedPoints(owner string, named []string, before, after observation) {
	for _, point := range before.pointsOf(owner) {
		switch {
		case after.points[point] != nil:
		case l.rolledBackPoints[point]:
			delete(l.rolledBackPoints, point)
		case !slices.Contains(named, point):
			l.t.Errorf("%s is deleted, but the plan has not named it", point)
		case point == l.lastPointOfVersion[after.shopVersion]:
			l.t.Errorf("%s is deleted, but it is the last copy from before shop left version %s, which runs again", point, after.shopVersion)
		}
	}
}

// recordNewPoints records the restore points that an update has just created in rolledBackPoints or lastPointOfVersion, for checkDeletedPoints.
func (l *life) recordNewPoints(owner string, run Run, before, after observation) {
	for _, point := range after.pointsOf(owner) {
		switch ofUpdate := strings.HasPrefix(point, owner+"-g"); {
		case before.points[point] != nil || !ofUpdate:
		case run.Killed || run.failedFor(keyOf(owner)):
			l.rolledBackPoints[point] = true
		case owner == "shop" && after.shopVersion != before.shopVersion && !l.interrupted[owner]:
			l.lastPointOfVersion[before.shopVersion] = point
		}
	}
}
