package life

import (
	"maps"
	"slices"
	"time"
)

// saved is a backup that the user has seen succeed.
type saved struct {
	Backup
	repository string
	of         *workload // the configuration of its time
	writes     writes
	live       writes // on the server at that time
}

// backUp runs each agent, and checks the rules for backups: each workload that asks for one has a new one, with all its live data. None of
// the last two days is forgotten.
func (l *life) backUp(night bool) {
	l.server.Wait(lockTime)
	before := l.look()
	l.missed = maps.Clone(l.interrupted)
	for _, name := range l.home.destinations {
		if l.interrupted[keyOf(name)] {
			continue
		}
		to := l.destination(name)
		err := l.server.BackUp(to, night)
		l.t.Logf("  backup to %s: %v", name, err)
		if err != nil && !l.isInterrupted() {
			l.t.Fatal("the backup or the check of its repository has failed without a reason")
		}
		all := l.server.Backups(to)

		made := l.recordBackups(to, all, before)
		for _, w := range l.home.workloads {
			if l.expectsBackup(w, name, before) && !slices.Contains(made, w.name) {
				l.t.Fatalf("%s has no new backup in %s", w.name, name)
			}
		}
		l.noRecentBackupIsForgotten(to, all)
	}
}

// expectsBackup reports whether a workload has data, and its last apply has asked for a backup.
func (l *life) expectsBackup(w *workload, destination string, now sight) bool {
	applied := l.applied[w.key()]
	if applied == nil || applied.name != w.name || l.excused[w.key()] || !slices.Equal(applied.backupTo, w.backupTo) {
		return false
	}
	for text, owner := range now.owed {
		if owner == w.name && now.live[text] {
			return slices.Contains(w.backupTo, destination)
		}
	}
	return false
}

// recordBackups returns the owners of the new backups.
func (l *life) recordBackups(in Destination, all []Backup, before sight) (owners []string) {
	for _, b := range slices.Backward(all) {
		if slices.ContainsFunc(l.backups, func(known *saved) bool { return known.ID == b.ID && known.repository == in.Repository }) {
			continue
		}
		s := &saved{Backup: b, repository: in.Repository, of: l.fallback[keyOf(b.Owner)], writes: writesIn(l.server.Saved(in, b.ID)), live: before.live}
		for text, owner := range before.owed {
			if owner == b.Owner && before.live[text] && !s.writes[text] {
				l.t.Fatalf("backup %s of %s lacks %s", b.ID, b.Owner, text)
			}
		}
		l.backups = slices.Insert(l.backups, 0, s)
		owners = append(owners, b.Owner)
	}
	return owners
}

func (l *life) noRecentBackupIsForgotten(in Destination, all []Backup) {
	now := l.server.Wait(0)
	for _, b := range l.backups {
		age := now.Sub(b.Time)
		exists := slices.ContainsFunc(all, func(other Backup) bool { return other.ID == b.ID })
		if b.repository == in.Repository && age < 48*time.Hour && !exists {
			l.t.Fatalf("backup %s of %s is forgotten after %s", b.ID, b.Owner, age.Round(time.Second))
		}
	}
}

// newestBackup returns the one that a workload would restore; nil for none.
func (l *life) newestBackup(w *workload) *saved {
	for _, b := range l.backups {
		if len(w.backupTo) > 0 && b.Owner == w.name && b.repository == l.destination(w.backupTo[0]).Repository {
			return b
		}
	}
	return nil
}

// mustBeLive checks that the writes of a backup are back in their application.
func (l *life) mustBeLive(b *saved) {
	live := l.look().live
	for text := range b.writes {
		if b.live[text] && !live[text] {
			l.t.Fatalf("%s is in backup %s, but has not come back", text, b.ID)
		}
	}
}
