package life

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// An event reports false, and does nothing, if it doesn't fit the home.
type event func(*life) bool

// events has some several times, because they are more common.
var events = slices.Concat(
	slices.Repeat([]event{(*life).editWorkload}, 12),
	slices.Repeat([]event{(*life).night}, 4),
	slices.Repeat([]event{(*life).replace, (*life).loseServer, (*life).trouble}, 2),
	[]event{(*life).addWorkload, (*life).renameWorkload, (*life).removeWorkload, (*life).changeDestinations},
	[]event{(*life).accident, (*life).loseState, (*life).reboot, (*life).fillPool},
)

// editWorkload applies up to three edits at once.
func (l *life) editWorkload() bool {
	before := l.home.clone()
	w := pick(l, l.home.workloads...)
	for range pick(l, 1, 1, 2, 3) {
		l.drawEdit(w, edits)
	}
	l.try(before, Command{Target: w.key()})
	return true
}

// replace runs `apply -replace`, in half of the cases after an edit.
func (l *life) replace() bool {
	before := l.home.clone()
	w := pick(l, l.home.workloads...)
	if l.oneIn(2) {
		l.drawEdit(w, edits)
	}
	l.t.Logf("%s is replaced", w.name)
	l.try(before, Command{Target: w.key(), Replace: w.key()})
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
	l.try(before, Command{Target: w.key()})
	return true
}

// drawDispensable returns a workload that no other one needs, and that the state knows; nil if the dice find none.
func (l *life) drawDispensable() *workload {
	w := pick(l, l.home.workloads...)
	needed := slices.ContainsFunc(l.home.workloads, func(other *workload) bool { return l.home.upstreamOf(other) == w })
	if needed || l.interrupted[w.key()] {
		return nil
	}
	return w
}

func (l *life) renameWorkload() bool {
	w := l.drawDispensable()
	if w == nil {
		return false
	}
	l.t.Logf("%s is renamed", w.name)
	before := l.home.clone()
	w.name = renamed(w.name)
	l.try(before, Command{Target: w.key()})
	return true
}

func (l *life) removeWorkload() bool {
	w := l.drawDispensable()
	if w == nil || len(l.home.workloads) == 1 {
		return false
	}
	l.t.Logf("%s is removed", w.name)
	before := l.home.clone()
	l.home.remove(w.key())
	l.try(before, Command{})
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
		names[at] = renamed(names[at])
	}
	l.t.Logf("the backups are %q", names)
	l.home.setDestinations(names)
	l.try(before, Command{})
	return true
}

// night may move the followed tags, and runs the nightly backup and the nightly apply.
func (l *life) night() bool {
	l.t.Log("a night")
	for _, w := range l.home.workloads {
		if w.follows && l.oneIn(2) {
			l.t.Logf("%s: %s", w.name, moveTag(l, w))
		}
	}
	l.server.Wait(pick[time.Duration](l, 1, 1, 3, 90) * 24 * time.Hour)
	l.backUp(true)
	l.try(l.home.clone(), Command{})
	return true
}

// accident erases a file in the morning. The user first runs `backup now`, and then returns to the backup of the night.
func (l *life) accident() bool {
	w := pick(l, l.home.workloads...)
	isFile := func(r route) bool {
		return r.owner == w.name && path.Base(r.File) == rowsFile && path.Dir(r.File) != Library && path.Dir(r.File) != Album
	}
	if len(w.backupTo) == 0 || w.stopped || w.resting != "" || !slices.ContainsFunc(l.clients.ways(), isFile) {
		return false
	}
	l.t.Logf("an accident in %s", w.name)
	l.settle(Command{})
	w = l.home.find(w.key())
	at := slices.IndexFunc(l.clients.ways(), isFile)
	if at < 0 || len(w.backupTo) == 0 { // the user has given up a change
		return true
	}

	l.server.Wait(24 * time.Hour)
	l.backUp(true)
	nightly := l.newestBackup(w)
	l.erase(l.clients.ways()[at])
	l.server.Wait(time.Minute)
	l.backUp(false)
	l.returnTo(w, nightly)
	return true
}

func (l *life) returnTo(w *workload, b *saved) {
	c := Command{Target: w.key()}
	w.restorePoint = backupPoint + b.ID
	run := l.applyOnce(c)
	if strings.Contains(run.String(), "restore_point is only recorded") { // after an import
		l.applyOnce(c)
		w.restorePoint = backupPoint + b.ID
		run = l.applyOnce(c)
	}
	if run.failed() {
		l.t.Fatalf("%s can't return to its backup:\n%s", w.name, run)
	}
	l.mustBeLive(b)
}

func (l *life) erase(r route) {
	before := l.look()
	if !l.server.Send(r.Write) {
		l.t.Fatalf("%s doesn't answer", r.Instance)
	}
	after := l.look()
	l.clients.forgive(func(text string) bool { return before.live[text] && !after.live[text] })
}

// loseServer recovers the home on an empty server.
func (l *life) loseServer() bool {
	l.t.Log("the server is lost")
	gone := l.mountedVolumes(l.look())
	l.server.Lose()
	l.clients.forgive(func(string) bool { return true })
	away := l.away
	l.memory = newMemory()
	l.away = away
	l.gone = gone
	for _, w := range l.home.workloads {
		if b := l.newestBackup(w); b != nil && slices.ContainsFunc(w.services, keepsData) {
			w.restore = "latest"
			l.recovering[w.key()] = b
			l.fallback[w.key()] = b.of
		}
	}
	if l.oneIn(3) {
		l.applyOnce(Command{KillAt: 1 + l.dice.IntN(150)})
	}
	l.settle(Command{})
	return true
}

func (l *life) loseState() bool {
	if l.isInterrupted() { // otherwise the user wouldn't know what the server has
		l.settle(Command{})
	}
	l.t.Log("the state is lost")
	l.server.LoseState()
	var imports []string
	for _, w := range l.home.workloads {
		if l.applied[w.key()] != nil && l.oneIn(2) { // for the others, the user waits for the error
			imports = append(imports, w.key())
		}
	}
	l.settle(Command{Imports: imports})
	return true
}

func (l *life) isInterrupted() bool {
	return slices.Contains(slices.Collect(maps.Values(l.interrupted)), true)
}

func (l *life) reboot() bool {
	l.t.Log("the server reboots")
	before := l.look()
	l.server.Reboot()
	l.runsAsBefore(before, l.look())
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
