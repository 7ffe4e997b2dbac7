package backup

import (
	"cmp"
	"errors"
	"fmt"
	"time"
	_ "time/tzdata" // Windows and small images have no time zones

	"github.com/robfig/cron/v3"
)

// minInterval is the shortest allowed time between two backups. Backups freeze instances, which must not happen all the time.
const minInterval = 10 * time.Second

// Times parses the cron expression in Schedule, in the configured time zone.
func (s Settings) Times() (cron.Schedule, error) {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil || s.TimeZone == "Local" {
		return nil, fmt.Errorf("%q is not a time zone such as \"Europe/Berlin\"", s.TimeZone)
	}

	times, err := cron.ParseStandard("CRON_TZ=" + cmp.Or(s.TimeZone, "UTC") + " " + s.Schedule)
	if err == nil {
		// Check the first two runs after an arbitrary date.
		switch first := times.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)); {
		case first.IsZero():
			err = errors.New("that day never comes")
		case times.Next(first).Sub(first) < minInterval:
			err = fmt.Errorf("its interval is shorter than %s", minInterval)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%q is not a schedule such as \"30 3 * * *\" (minute, hour, day, month, weekday): %w", s.Schedule, err)
	}

	// Daylight saving time needs special handling, unless the schedule runs every hour.
	if spec, is := times.(*cron.SpecSchedule); is && spec.Hour&allHours != allHours {
		spec.Location = time.UTC
		return wallClockSchedule{spec, zone}, nil
	}
	return times, nil
}

// allHours is the bit mask in cron.SpecSchedule.Hour for the hours 0 to 23.
const allHours = 1<<24 - 1

// wallClockSchedule runs each scheduled local time exactly once, even if a change of daylight saving time skips or repeats that hour. Package cron
// 3.0 would skip or repeat the run. To avoid that, the schedule is evaluated in UTC, and the result is read as a local time in zone.
type wallClockSchedule struct {
	inUTC cron.Schedule
	zone  *time.Location
}

// Next implements cron.Schedule.
func (s wallClockSchedule) Next(after time.Time) time.Time {
	// sameClockIn returns the time that has the same date and wall clock as t, but in another zone.
	sameClockIn := func(t time.Time, zone *time.Location) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
	}
	for wallClock := s.inUTC.Next(sameClockIn(after.In(s.zone), time.UTC)); !wallClock.IsZero(); wallClock = s.inUTC.Next(wallClock) {
		if next := sameClockIn(wallClock, s.zone); next.After(after) {
			return next
		}
	}
	return time.Time{}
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
