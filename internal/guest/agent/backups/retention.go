package backups

import (
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file applies the retention policy, the argument keep of a homelabops_backup. The agent chooses the backups to delete itself instead of passing
// the policy to `restic forget`, so that failed and incomplete backups don't displace good ones.

// minAge is the age below which no backup is deleted. It gives the user time to notice an accident.
const minAge = 48 * time.Hour

// retention decides which backups of one owner (a stack or an App) to delete.
type retention struct {
	keep          map[string]int // how many backups to keep for each unit, such as "daily"
	owner, origin string         // only backups of this owner and from this origin (a hash of the server and the project) are deleted
	failedIDs     []string       // IDs of the snapshots that restic saved during failed backups
}

// expiredIDs returns the IDs of the backups to delete. all must be sorted newest first.
func (r retention) expiredIDs(all []backup.Snapshot, now time.Time) (ids []string) {
	if len(r.keep) == 0 {
		return nil
	}

	// Only complete backups count toward the policy. A backup that a wrong clock has dated in the future doesn't count either, because it would
	// occupy a slot for years.
	failed := func(s backup.Snapshot) bool { return s.Failed || slices.Contains(r.failedIDs, s.ID) }
	own := filter(all, func(s backup.Snapshot) bool { return s.Owner == r.owner && s.Origin == r.origin })
	counted := filter(own, func(s backup.Snapshot) bool { return s.Complete && !failed(s) && !s.Time.After(now) })

	// Apply the policy a second time to the scheduled backups alone, so that running `backup now` after an accident never displaces the backup of the
	// night before.
	scheduled := filter(counted, func(s backup.Snapshot) bool { return !s.Manual })
	kept := slices.Concat(r.retainedTimes(counted), r.retainedTimes(scheduled))

	// If the newest backup has lost most of its data, also keep the last backup from before the loss.
	if len(counted) > 0 {
		if beforeLoss, lost := counted[0].FindBeforeLoss(all); lost {
			kept = append(kept, beforeLoss.Time)
		}
	}

	for _, s := range own {
		switch {
		case now.Sub(s.Time) <= minAge: // too young to delete
		case failed(s):
			if len(counted) > 0 && counted[0].Time.After(s.Time) { // without a newer good backup, the failed one has the newest data
				ids = append(ids, s.ID)
			}
		case s.Complete && !slices.ContainsFunc(kept, s.Time.Equal): // the policy doesn't keep it
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// retainedTimes returns the times of the backups that the policy keeps. It follows `restic forget` in restic 0.17 and 0.18: for each unit, it keeps
// the newest backup in each of the most recent periods that have a backup, and also the oldest backup if the count is not used up. Unlike restic, it
// counts a snapshot and its rewritten copy as one.
func (r retention) retainedTimes(newestFirst []backup.Snapshot) (kept []time.Time) {
	var times []time.Time
	for _, s := range newestFirst {
		times = append(times, s.Time)
	}
	times = slices.CompactFunc(times, time.Time.Equal)

	for unit, count := range r.keep {
		for n, at := range times {
			isNewestOfPeriod := n == 0 || period(unit, at) != period(unit, times[n-1])
			if count > 0 && (isNewestOfPeriod || n == len(times)-1) {
				kept = append(kept, at)
				count--
			}
		}
	}
	return kept
}

// period returns a key for the hour, day, week, month or year that contains at, in the time zone that the agent had at that time.
func period(unit string, at time.Time) string {
	switch unit {
	case "hourly":
		return at.Format("2006-01-02 15")
	case "daily":
		return at.Format(time.DateOnly)
	case "weekly":
		return fmt.Sprint(at.ISOWeek())
	case "monthly":
		return at.Format("2006-01")
	case "yearly":
		return at.Format("2006")
	}
	return at.Format(time.RFC3339Nano) // for the unit "last", each backup is a period of its own
}

// filter returns the backups for which wanted is true.
func filter(all []backup.Snapshot, wanted func(backup.Snapshot) bool) []backup.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s backup.Snapshot) bool { return !wanted(s) })
}
