package backups

import (
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// grace is the age up to which no backup is forgotten. It is the time to notice an accident.
const grace = 48 * time.Hour

// retention decides which backups of one owner are forgotten.
type retention struct {
	keep          map[string]int // see backup.Settings
	owner, origin string
	failed        []string // see backup.Status
}

// surplus returns the IDs of the backups to forget. all is sorted newest first.
//
// Only complete backups count for keep. Nor does one from the future, which a wrong clock has dated: it would hold its place for years.
// keep also applies to the scheduled backups alone, so that `backup now` after an accident never takes the place of the night before.
// While the backups lack most of their data, the last one that has it stays.
func (r retention) surplus(all []backup.Snapshot, now time.Time) (ids []string) {
	if len(r.keep) == 0 {
		return nil
	}
	failed := func(s backup.Snapshot) bool { return s.Failed || slices.Contains(r.failed, s.ID) }
	own := where(all, func(s backup.Snapshot) bool { return s.Owner == r.owner && s.Origin == r.origin })
	counted := where(own, func(s backup.Snapshot) bool { return s.Complete && !failed(s) && !s.Time.After(now) })
	scheduled := where(counted, func(s backup.Snapshot) bool { return !s.Manual })
	kept := slices.Concat(r.moments(counted), r.moments(scheduled))
	if len(counted) > 0 {
		if fuller, lost := counted[0].FullerIn(all); lost {
			kept = append(kept, fuller.Time)
		}
	}
	for _, s := range own {
		switch {
		case now.Sub(s.Time) <= grace:
		case failed(s):
			if len(counted) > 0 && counted[0].Time.After(s.Time) { // otherwise it has the newest data
				ids = append(ids, s.ID)
			}
		case s.Complete && !slices.ContainsFunc(kept, s.Time.Equal):
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// moments returns the times that keep retains, as `restic forget` of 0.17 and 0.18 does: the newest one in each of the last periods that have
// any, and the oldest one if a count is not used up. Unlike there, a snapshot and its rewritten copy count as one.
func (r retention) moments(newestFirst []backup.Snapshot) (kept []time.Time) {
	var times []time.Time
	for _, s := range newestFirst {
		times = append(times, s.Time)
	}
	times = slices.CompactFunc(times, time.Time.Equal)
	for unit, count := range r.keep {
		for n, at := range times {
			newest := n == 0 || period(unit, at) != period(unit, times[n-1])
			if count > 0 && (newest || n == len(times)-1) {
				kept = append(kept, at)
				count--
			}
		}
	}
	return kept
}

// period names the hour, day and so on of a time, in the time zone that the agent had then.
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
	return at.Format(time.RFC3339Nano) // last
}

func where(all []backup.Snapshot, wanted func(backup.Snapshot) bool) []backup.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s backup.Snapshot) bool { return !wanted(s) })
}
