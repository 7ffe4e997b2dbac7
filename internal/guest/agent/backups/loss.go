package backups

import (
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file decides, without I/O, whether a backup has lost most of its data. Each backup names the one that it is compared with: the last
// one without such a loss. So a loss shows until the data is back or the user accepts it, and whatever keep has deleted in between.

// afterTag is followed by the time of that backup in seconds since 1970, or by noBaseline. Unlike an ID, the time survives `restic rewrite`.
const (
	afterTag   = "after="
	noBaseline = "none"
)

// baseline returns what follows afterTag in an owner's next backup. all is sorted newest first.
func baseline(all []backup.Snapshot, owner, origin string, now time.Time) string {
	earlier := where(all, func(s backup.Snapshot) bool { return s.Owner == owner && s.Complete && !s.Time.After(now) })
	own := where(earlier, func(s backup.Snapshot) bool { return s.Origin == origin })
	if len(earlier) == 0 {
		return noBaseline
	}

	last := slices.Concat(own, earlier)[0] // a new server is compared with the former one
	if fuller, lost := last.FullerIn(all); lost {
		last = fuller
	}
	return secondOf(last)
}

func secondOf(s backup.Snapshot) string { return strconv.FormatInt(s.Time.Unix(), 10) }

// fullerThan returns the value of backup.Snapshot.Fuller. after follows the backup's afterTag. Without that tag, its predecessor counts.
func fullerThan(s backup.Snapshot, after string, all []backup.Snapshot) string {
	at := slices.IndexFunc(all, func(other backup.Snapshot) bool {
		earlier := other.Owner == s.Owner && other.Complete && other.Time.Before(s.Time)
		return earlier && (after == "" || after == secondOf(other))
	})
	if at < 0 || 2*(s.Size-s.Logs) >= all[at].Size-all[at].Logs {
		return ""
	}
	return all[at].ID
}
