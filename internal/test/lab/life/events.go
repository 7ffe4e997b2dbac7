package life

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// event is one step of the test, such as an edit with its apply, or a disaster. It returns false and does nothing if it is not applicable to the current
// configuration.
type event func(*life) bool

// events lists the events that need no cluster. Some are repeated so that they are chosen more often.
var events = slices.Concat(
	slices.Repeat([]event{(*life).editWorkload}, 12),
	slices.Repeat([]event{(*life).night}, 4),
	slices.Repeat([]event{(*life).replace, (*life).loseServer, (*life).injectFault}, 2),
	[]event{(*life).addWorkload, (*life).renameWorkload, (*life).removeWorkload, (*life).changeDestinations},
	[]event{(*life).eraseAndRestoreFile, (*life).loseState, (*life).reboot, (*life).fillPool},
)

// editWorkload makes up to three edits to a random workload and applies them together.
func (l *life) editWorkload() bool {
	before := l.home.clone()
	w := pick(l, l.home.workloads...)
	for range pick(l, 1, 1, 2, 3) {
		l.applyRandomEdit(w, edits)
	}
	l.tryChange(before, Command{Target: w.key()})
	return true
}

// replace runs `apply -replace`, in half of the cases after an edit.
func (l *life) replace() bool {
	before := l.home.clone()
	w := pick(l, l.home.workloads...)
	if l.oneIn(2) {
		l.applyRandomEdit(w, edits)
	}
	l.t.Logf("%s is replaced", w.name)
	l.tryChange(before, Command{Target: w.key(), Replace: w.key()})
	return true
}

func (l *life) addWorkload() bool {
	w := pick(l, catalog...)
	if l.home.find(w.key()) != nil || l.interrupted[w.key()] {
		return false
	}
	l.t.Logf("%s is added", w.name)
	before := l.home.clone()
	l.home.put(&w)
	l.tryChange(before, Command{Target: w.key()})
	return true
}

// randomRemovableWorkload picks a random workload to rename or remove. It returns nil if another workload depends on the pick, or if its last apply was
// interrupted, so that it may be missing from the state.
func (l *life) randomRemovableWorkload() *workload {
	w := pick(l, l.home.workloads...)
	needed := slices.ContainsFunc(l.home.workloads, func(other *workload) bool { return l.home.upstreamOf(other) == w })
	if needed || l.interrupted[w.key()] {
		return nil
	}
	return w
}

func (l *life) renameWorkload() bool {
	w := l.randomRemovableWorkload()
	if w == nil {
		return false
	}
	l.t.Logf("%s is renamed", w.name)
	before := l.home.clone()
	w.name = alternateName(w.name)
	l.tryChange(before, Command{Target: w.key()})
	return true
}

func (l *life) removeWorkload() bool {
	w := l.randomRemovableWorkload()
	if w == nil || len(l.home.workloads) == 1 {
		return false
	}
	l.t.Logf("%s is removed", w.name)
	before := l.home.clone()
	l.home.remove(w.key())
	l.tryChange(before, Command{})
	return true
}

// changeDestinations adds, renames or removes a homelabops_backup.
func (l *life) changeDestinations() bool {
	key := pick(l, "offsite", "second")
	if l.interrupted[key] {
		return false
	}
	before := l.home.clone()
	names := slices.Clone(l.home.destinations)
	switch at := slices.IndexFunc(names, func(name string) bool { return keyOf(name) == key }); {
	case at < 0:
		names = append(names, key)
	case len(names) > 1 && l.oneIn(2):
		names = slices.Delete(names, at, at+1)
	default:
		names[at] = alternateName(names[at])
	}
	l.t.Logf("the backups are %q", names)
	l.home.setDestinations(names)
	l.tryChange(before, Command{})
	return true
}

// night lets one or more days pass, in which the followed tags may move, and then runs the scheduled backup and a nightly apply.
func (l *life) night() bool {
	l.t.Log("a night")
	for _, w := range l.home.workloads {
		if w.followsTags && l.oneIn(2) {
			l.t.Logf("%s: %s", w.name, moveTag(l, w))
		}
	}
	l.server.Wait(pick[time.Duration](l, 1, 1, 3, 90) * 24 * time.Hour)
	l.backUp(true)
	l.tryChange(l.home.clone(), Command{})
	return true
}

// eraseAndRestoreFile simulates an accident: a data file is erased after the nightly backup. The user first runs `backup now`, and then restores the
// nightly backup, which is thus no longer the newest.
func (l *life) eraseAndRestoreFile() bool {
	w := pick(l, l.home.workloads...)
	isFile := func(r route) bool {
		return r.owner == w.name && path.Base(r.File) == rowsFile && path.Dir(r.File) != Library && path.Dir(r.File) != Album
	}
	if len(w.backupTo) == 0 || w.stopped || w.stoppedService != "" || !slices.ContainsFunc(l.clients.currentRoutes(), isFile) {
		return false
	}
	l.t.Logf("an accident in %s", w.name)
	l.applyUntilSuccess(Command{})
	w = l.home.find(w.key())
	at := slices.IndexFunc(l.clients.currentRoutes(), isFile)
	if at < 0 || len(w.backupTo) == 0 { // applyUntilSuccess has reverted a rejected change
		return true
	}

	l.server.Wait(24 * time.Hour)
	l.backUp(true)
	nightly := l.newestBackup(w)
	l.erase(l.clients.currentRoutes()[at])
	l.server.Wait(time.Minute)
	l.backUp(false)
	l.restoreBackup(w, nightly)
	return true
}

// restoreBackup restores a workload from backup b by setting restore_point, and checks that the data is back.
func (l *life) restoreBackup(w *workload, b *knownBackup) {
	c := Command{Target: w.key()}
	w.restorePoint = backupPointPrefix + b.ID
	run := l.applyOnce(c)
	// The first apply after an import only records restore_point. Apply once without the argument, and then set it again.
	if strings.Contains(run.String(), "restore_point is only recorded") {
		l.applyOnce(c)
		w.restorePoint = backupPointPrefix + b.ID
		run = l.applyOnce(c)
	}
	if run.failed() {
		l.t.Fatalf("%s can't return to its backup:\n%s", w.name, run)
	}
	l.checkBackupRestored(b)
}

// erase empties the file of a route, and allows the loss of the writes in it.
func (l *life) erase(r route) {
	before := l.observe()
	if !l.server.Send(r.Write) { // the route's Text is empty, which erases the file
		l.t.Fatalf("%s doesn't answer", r.Instance)
	}
	after := l.observe()
	l.clients.allowLoss(func(text string) bool { return before.live[text] && !after.live[text] })
}

// loseServer replaces the server with an empty one, and recovers the workloads from their backups. The first apply may be killed.
func (l *life) loseServer() bool {
	l.t.Log("the server is lost")
	gone := l.mountedVolumes(l.observe())
	l.server.Lose()
	l.clients.allowLoss(func(string) bool { return true })

	removals := l.announcedRemovals
	l.userKnowledge = newUserKnowledge()
	l.announcedRemovals = removals
	l.lostVolumes = gone

	for _, w := range l.home.workloads {
		if b := l.newestBackup(w); b != nil && slices.ContainsFunc(w.services, keepsData) {
			w.restore = "latest"
			l.recovering[w.key()] = b
			l.fallback[w.key()] = b.config
		}
	}
	if l.oneIn(3) {
		l.applyOnce(Command{KillAt: 1 + l.rng.IntN(150)})
	}
	l.applyUntilSuccess(Command{})
	return true
}

// loseState deletes Terraform's state, and applies until all resources are in the state again.
func (l *life) loseState() bool {
	if l.isInterrupted() { // otherwise the user would not know which resources exist on the server
		l.applyUntilSuccess(Command{})
	}
	l.t.Log("the state is lost")
	l.server.LoseState()
	var imports []string
	for _, w := range l.home.workloads {
		if l.applied[w.key()] != nil && l.oneIn(2) { // the others are imported once an error advises it
			imports = append(imports, w.key())
		}
	}
	l.applyUntilSuccess(Command{Imports: imports})
	return true
}

// isInterrupted reports whether the last apply of any resource was interrupted.
func (l *life) isInterrupted() bool {
	return slices.Contains(slices.Collect(maps.Values(l.interrupted)), true)
}

func (l *life) reboot() bool {
	l.t.Log("the server reboots")
	before := l.observe()
	l.server.Reboot()
	l.checkRunsAsBefore(before, l.observe())
	return true
}

// fillPool edits a workload while the pool is full.
func (l *life) fillPool() bool {
	l.t.Log("the pool is full")
	free := l.server.FillPool()
	l.poolIsFull = true
	l.editWorkload()
	l.poolIsFull = false
	free()
	return true
}
