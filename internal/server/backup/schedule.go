package backup

import (
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/crontab"
)

// minInterval is the shortest allowed time between two backups. Backups freeze instances, which must not happen all the time.
const minInterval = 10 * time.Second

// Times parses the cron expression in Schedule, in the configured time zone.
func (s Settings) Times() (crontab.Schedule, error) {
	times, err := crontab.Parse(s.Schedule, s.TimeZone)
	if err != nil {
		return nil, err
	}
	if first := times.Next(time.Now()); times.Next(first).Sub(first) < minInterval {
		return nil, crontab.Invalid(s.Schedule, fmt.Errorf("its interval is shorter than %s", minInterval))
	}
	return times, nil
}

// Overdue reports whether the first backup that is scheduled after since should have finished by now. A backup may take one interval of the schedule,
// but at most six hours.
func (s Settings) Overdue(since, now time.Time) bool {
	times, err := s.Times()
	if err != nil {
		return true
	}
	due := times.Next(since)
	return now.Sub(due) > min(times.Next(due).Sub(due), 6*time.Hour)
}
