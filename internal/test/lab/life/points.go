package life

import (
	"slices"
	"strings"
)

// judgePoints checks the rules for restore points. The user agrees to the loss of those that the plan names.
func (l *life) judgePoints(run Run, before, after sight) {
	named := namedForDeletion(run, before)
	l.clients.forgive(func(text string) bool {
		return slices.ContainsFunc(named, func(point string) bool { return before.points[point][text] }) && !after.has(text)
	})

	if run.Killed || l.interrupted["shop"] {
		clear(l.leftAfter)
	}
	for _, w := range catalog {
		for _, owner := range []string{w.name, renamed(w.name)} {
			if !run.Killed && !l.interrupted[w.name] {
				l.onlyNamedPointsAreDeleted(owner, named, before, after)
			}
			l.noteNewPoints(owner, run, before, after)
		}
	}
}

// namedForDeletion returns the restore points of which the plan has said that the apply deletes them.
func namedForDeletion(run Run, before sight) (named []string) {
	for _, m := range run.Planned {
		for point := range before.points {
			if _, text, _ := strings.Cut(m.Title+m.Text, "Restore points will be deleted"); strings.Contains(text, " "+point+" (") {
				named = append(named, point)
			}
		}
	}
	return named
}

// onlyNamedPointsAreDeleted also checks that the data of a version stays for as long as that version runs again.
func (l *life) onlyNamedPointsAreDeleted(owner string, named []string, before, after sight) {
	for _, point := range before.pointsOf(owner) {
		switch {
		case after.points[point] != nil:
		case l.undone[point]:
			delete(l.undone, point)
		case !slices.Contains(named, point):
			l.t.Errorf("%s is deleted, but the plan has not named it", point)
		case point == l.leftAfter[after.version]:
			l.t.Errorf("%s is deleted, but it is the last copy from before shop left version %s, which runs again", point, after.version)
		}
	}
}

// noteNewPoints records what the restore points of an apply are for.
func (l *life) noteNewPoints(owner string, run Run, before, after sight) {
	for _, point := range after.pointsOf(owner) {
		switch ofUpdate := strings.HasPrefix(point, owner+"-g"); {
		case before.points[point] != nil || !ofUpdate:
		case run.Killed || run.failedFor(keyOf(owner)):
			l.undone[point] = true
		case owner == "shop" && after.version != before.version && !l.interrupted[owner]:
			l.leftAfter[before.version] = point
		}
	}
}
