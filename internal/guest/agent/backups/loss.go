package backups

import (
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file detects that an owner has lost most of its data. Each backup is compared with its baseline, which is the last backup without such a loss,
// and it names that baseline in a restic tag. A loss therefore stays visible until the data is back or the user accepts the loss, even if the
// retention policy deletes the backups in between. The file does no I/O.

// afterTag is the restic tag that names a backup's baseline. It is followed by the baseline's time in Unix seconds, or by noBaseline. The time is
// used because, unlike the ID, it survives `restic rewrite`.
const (
	afterTag   = "after="
	noBaseline = "none"
)

// nextBaseline returns the value of afterTag for an owner's next backup. all must be sorted newest first. origin identifies this server and project.
func nextBaseline(all []backup.Snapshot, owner, origin string, now time.Time) string {
	earlier := filter(all, func(s backup.Snapshot) bool { return s.Owner == owner && s.Complete && !s.Time.After(now) })
	own := filter(earlier, func(s backup.Snapshot) bool { return s.Origin == origin })
	if len(earlier) == 0 {
		return noBaseline
	}

	// Prefer this server's own backups. A new server has none, and is compared with the server that it replaces.
	last := slices.Concat(own, earlier)[0]

	// A backup that has lost data can't be a baseline, so go back to the last backup before the loss.
	if beforeLoss, lost := last.FindBeforeLoss(all); lost {
		last = beforeLoss
	}
	return unixSeconds(last)
}

func unixSeconds(s backup.Snapshot) string { return strconv.FormatInt(s.Time.Unix(), 10) }

// backupBeforeLoss returns the ID of the baseline of s if s is less than half its size, and otherwise "". A database's write-ahead logs
// don't count toward the sizes. after is the value of the afterTag of s; if it is empty, the baseline is the previous complete backup.
func backupBeforeLoss(s backup.Snapshot, after string, all []backup.Snapshot) string {
	at := slices.IndexFunc(all, func(other backup.Snapshot) bool {
		earlier := other.Owner == s.Owner && other.Complete && other.Time.Before(s.Time)
		return earlier && (after == "" || after == unixSeconds(other))
	})
	if at < 0 {
		return ""
	}

	baseline := all[at]
	if isPostgreSQL := !s.Log.From.IsZero(); isPostgreSQL && baseline.Logs == 0 { // release 025ea623 doesn't record the logs of a single server
		s.Logs = 0
	}
	if 2*(s.Size-s.Logs) >= baseline.Size-baseline.Logs {
		return ""
	}
	return baseline.ID
}
