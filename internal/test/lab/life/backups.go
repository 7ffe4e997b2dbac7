package life

import (
	"maps"
	"slices"
	"time"
)

// knownBackup is a successful backup, together with what the test needs to verify a restore from it.
type knownBackup struct {
	Backup
	repository string
	config     *workload // the workload's configuration at the time of the backup
	writes     writes    // the writes in the backup
	live       writes    // the writes that the applications could see at the time of the backup
}

// backUp runs a backup to each destination, as the scheduled job if night is true. It checks that each workload that is configured for backups gets a
// new one with all its data, and that retention has deleted no backup from the last two days.
func (l *life) backUp(night bool) {
	l.server.Wait(lockTTL)
	before := l.observe()
	l.missedBackup = maps.Clone(l.interrupted)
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
		l.checkRecentBackupsKept(to, all)
	}
}

// expectsBackup reports whether w must get a new backup at destination: it has data, and its backup settings have been applied.
func (l *life) expectsBackup(w *workload, destination string, now observation) bool {
	applied := l.applied[w.key()]
	if applied == nil || applied.name != w.name || l.backupMayFail[w.key()] || !slices.Equal(applied.backupTo, w.backupTo) {
		return false
	}
	for text, owner := range now.acknowledged {
		if owner == w.name && now.live[text] {
			return slices.Contains(w.backupTo, destination)
		}
	}
	return false
}

// recordBackups adds the backups in all that are new to l.backups, and returns the names of their workloads. It ends the test if a new backup lacks an
// acknowledged write that its application could see before the backup.
func (l *life) recordBackups(in Destination, all []Backup, before observation) (owners []string) {
	for _, b := range slices.Backward(all) {
		if slices.ContainsFunc(l.backups, func(known *knownBackup) bool { return known.ID == b.ID && known.repository == in.Repository }) {
			continue
		}

		s := &knownBackup{
			Backup: b, repository: in.Repository, config: l.fallback[keyOf(b.Owner)], writes: writesIn(l.server.Saved(in, b.ID)), live: before.live,
		}
		for text, owner := range before.acknowledged {
			if owner == b.Owner && before.live[text] && !s.writes[text] {
				l.t.Fatalf("backup %s of %s lacks %s", b.ID, b.Owner, text)
			}
		}
		l.backups = slices.Insert(l.backups, 0, s)
		owners = append(owners, b.Owner)
	}
	return owners
}

// checkRecentBackupsKept checks that all, the current content of a repository, includes every known backup from the last 48 hours.
func (l *life) checkRecentBackupsKept(in Destination, all []Backup) {
	now := l.server.Wait(0)
	for _, b := range l.backups {
		age := now.Sub(b.Time)
		exists := slices.ContainsFunc(all, func(other Backup) bool { return other.ID == b.ID })
		if b.repository == in.Repository && age < 48*time.Hour && !exists {
			l.t.Fatalf("backup %s of %s is forgotten after %s", b.ID, b.Owner, age.Round(time.Second))
		}
	}
}

// newestBackup returns the newest backup at the workload's first destination, which is the one that a restore would use, or nil.
func (l *life) newestBackup(w *workload) *knownBackup {
	for _, b := range l.backups {
		if len(w.backupTo) > 0 && b.Owner == w.name && b.repository == l.destination(w.backupTo[0]).Repository {
			return b
		}
	}
	return nil
}

// checkBackupRestored checks that the application can see the writes of a backup again.
func (l *life) checkBackupRestored(b *knownBackup) {
	live := l.observe().live
	for text := range b.writes {
		if b.live[text] && !live[text] {
			l.t.Fatalf("%s is in backup %s, but has not come back", text, b.ID)
		}
	}
}
