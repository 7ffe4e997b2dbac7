// Package archive keeps the write-ahead log (WAL) of a PostgreSQL App in a restic repository, so that the App can return to any moment.
//
// An upload copies the WAL that is new since the last one into a file, called a piece. The pieces of about an hour form a batch, which is a folder on
// the agent's disk. Each upload saves that whole folder as a snapshot. restic stores only the new piece, and the new snapshot makes the batch's earlier
// ones needless. A restore therefore reads one snapshot for each hour instead of one for each minute.
//
// An LSN doesn't identify WAL, because a database that has returned to earlier data writes the same LSNs again, possibly on the same timeline. So each
// piece begins with the last record of the one before, and is uploaded only if the server still has exactly those bytes. If it doesn't, or if no server has
// the WAL in between, a new history begins, which needs a new backup.
package archive

import (
	"cmp"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file decides which batches lead from a backup to a moment, and which ones can be deleted. It does no I/O.

// Batch describes an unbroken part of one history of the WAL. It is stored in a tag of each of the batch's snapshots, so its JSON names must not change.
type Batch struct {
	ID     string `json:"id"`
	After  string `json:"after,omitempty"` // the ID of the batch that has the record at From; empty for the first batch of a history
	Number int    `json:"number"`          // how many batches are before it in its history
	// Began is the time of the first upload of its history. An earlier backup may be of another history, even if its LSN fits.
	Began    time.Time `json:"began"`
	Restored string    `json:"restored,omitempty"` // see Primary

	From      wal.LSN     `json:"from"` // the start of its first record
	Last      Link        `json:"last"`
	Timelines wal.History `json:"timelines"` // those from From on

	Until      time.Time `json:"until"`                // the batch and its predecessors have all commits up to this time
	LastCommit time.Time `json:"last_commit,omitzero"` // the newest of those commits
}

// Link identifies the last record of a piece, with which the next piece begins.
type Link struct {
	Start wal.LSN `json:"start"`
	End   wal.LSN `json:"end"` // 0 before the first piece of a history, which may begin with any record
	Sum   uint32  `json:"sum"` // of the bytes from the start of the record's page to End
}

// Upload is one snapshot of a batch.
type Upload struct {
	Batch
	Snapshot string // restic's short ID
	Complete bool   // restic has read all files
}

// Catalog lists what a repository has of one App from one server.
type Catalog struct {
	Uploads []Upload
	Backups []backup.Snapshot
}

// batches returns the newest complete upload of each batch. Each batch comes after its predecessor.
func (c Catalog) batches() []Upload {
	all := slices.DeleteFunc(slices.Clone(c.Uploads), func(u Upload) bool { return !u.Complete })
	slices.SortFunc(all, func(a, b Upload) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.ID, b.ID), cmp.Compare(b.Last.End, a.Last.End), b.Until.Compare(a.Until))
	})
	return slices.CompactFunc(all, func(a, b Upload) bool { return a.ID == b.ID })
}

func byTime(a, b Upload) int {
	return cmp.Or(a.Until.Compare(b.Until), cmp.Compare(a.Last.End, b.Last.End))
}

// contains reports whether the last record of a backup is in the batch.
func (b Batch) contains(base backup.Replayable) bool {
	inRange := b.From <= base.End.Start && base.End.Start <= b.Last.Start
	return inRange && !base.From.Before(b.Began) && b.Timelines.At(base.End.Start) == base.End.Timeline
}

// continuing returns those of the batches that continue a backup.
func continuing(batches []Upload, base backup.Replayable) (all []Upload) {
	found := map[string]bool{}
	for _, b := range batches {
		// After a failover, a batch may branch off before the end of its predecessor, and so before the backup.
		if b.contains(base) || (found[b.After] && b.From > base.End.Start) {
			found[b.ID] = true
			all = append(all, b)
		}
	}
	return all
}

// pathTo returns the batches that lead from a backup to a moment, in order, or nil if there are none. The zero moment stands for the newest WAL.
func pathTo(batches []Upload, base backup.Replayable, moment time.Time) []Upload {
	all := continuing(batches, base)
	// A batch that ends before the backup was taken is of an earlier history, or adds nothing to the backup.
	ends := slices.DeleteFunc(slices.Clone(all), func(b Upload) bool { return b.Until.Before(base.From) || b.Until.Before(moment) })
	if len(ends) == 0 {
		return nil
	}

	last := slices.MinFunc(ends, byTime)
	if moment.IsZero() {
		last = slices.MaxFunc(ends, byTime)
	}
	path := []Upload{last}
	for _, b := range slices.Backward(all) {
		if first := path[len(path)-1]; b.ID == first.After && !first.contains(base) {
			path = append(path, b)
		}
	}
	slices.Reverse(path)
	return path
}

// Reaches returns the backups with the fields that say how far their WAL leads.
func (c Catalog) Reaches() []backup.Snapshot {
	batches, all := c.batches(), slices.Clone(c.Backups)
	for n, s := range all {
		if path := pathTo(batches, s.Log, time.Time{}); path != nil && s.Complete {
			last := path[len(path)-1]
			all[n].Log.Until = last.Until
			all[n].Log.Bytes = uint64(last.Last.End - path[0].From)
		}
	}
	return all
}

// hasBackupFor reports whether the WAL that follows a batch can be replayed on one of the backups. timeline is the primary's present one.
func (c Catalog) hasBackupFor(b Batch, timeline uint32) bool {
	batches := c.batches()
	isBatch := func(other Upload) bool { return other.ID == b.ID || (other.ID == b.After && other.Last == b.Last) } // b may have no upload yet
	return slices.ContainsFunc(c.Backups, func(s backup.Snapshot) bool {
		// The backup of an idle database may have records that are not worth an upload.
		isAhead := s.Log.End.Start > b.Last.Start && s.Log.End.Timeline == timeline && !s.Log.From.Before(b.Began)
		return s.Complete && (isAhead || slices.ContainsFunc(continuing(batches, s.Log), isBatch))
	})
}

// keptFor is how far back a database can return to any moment, if its backups reach that far.
const keptFor = 7 * 24 * time.Hour

// Needless returns the snapshots that can be deleted: those that a later snapshot of their batch contains, and those with WAL that no moment of the last
// week needs. The newest batch always stays, because the next upload continues it.
func (c Catalog) Needless(now time.Time) (snapshots []string) {
	batches := c.batches()
	if len(batches) == 0 {
		return nil
	}

	// The week begins with the last backup before it, or else with the first one in it.
	start := now.Add(-keptFor)
	bases := slices.DeleteFunc(c.Reaches(), func(s backup.Snapshot) bool { return s.Log.Until.IsZero() })
	slices.SortFunc(bases, func(a, b backup.Snapshot) int { return a.Time.Compare(b.Time) })
	for n, s := range bases {
		if n == 0 || now.Sub(s.Time) >= keptFor {
			start = s.Time
		}
	}

	kept := map[string]bool{slices.MaxFunc(batches, byTime).Snapshot: true}
	for _, b := range batches {
		if !b.Until.Before(start.Add(-backup.CommitDelay)) {
			kept[b.Snapshot] = true
		}
	}
	for _, u := range c.Uploads {
		if !kept[u.Snapshot] {
			snapshots = append(snapshots, u.Snapshot)
		}
	}
	return snapshots
}
