package backup

import (
	"cmp"
	"errors"
	"fmt"
	"time"
	_ "time/tzdata" // Windows and small images have no time zones

	"github.com/robfig/cron/v3"
)

// leastInterval keeps a schedule from freezing instances all the time.
const leastInterval = 10 * time.Second

// Times parses the schedule.
func (s Settings) Times() (cron.Schedule, error) {
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil || s.TimeZone == "Local" {
		return nil, fmt.Errorf("%q is not a time zone such as \"Europe/Berlin\"", s.TimeZone)
	}
	times, err := cron.ParseStandard("CRON_TZ=" + cmp.Or(s.TimeZone, "UTC") + " " + s.Schedule)
	if err == nil {
		switch first := times.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)); {
		case first.IsZero():
			err = errors.New("that day never comes")
		case times.Next(first).Sub(first) < leastInterval:
			err = fmt.Errorf("its interval is shorter than %s", leastInterval)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%q is not a schedule such as \"30 3 * * *\" (minute, hour, day, month, weekday): %w", s.Schedule, err)
	}
	if spec, is := times.(*cron.SpecSchedule); is && spec.Hour&allHours != allHours {
		spec.Location = time.UTC
		return byTheClock{spec, zone}, nil
	}
	return times, nil
}

const allHours = 1<<24 - 1

// byTheClock has each time of a schedule once, also if the clocks skip or repeat its hour. Package cron 3.0 would follow them.
type byTheClock struct {
	inUTC cron.Schedule
	zone  *time.Location
}

// Next implements cron.Schedule.
func (s byTheClock) Next(after time.Time) time.Time {
	reading := func(t time.Time, zone *time.Location) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
	}
	for shown := s.inUTC.Next(reading(after.In(s.zone), time.UTC)); !shown.IsZero(); shown = s.inUTC.Next(shown) {
		if next := reading(shown, s.zone); next.After(after) {
			return next
		}
	}
	return time.Time{}
}

// Overdue reports whether the backup after a given time should have ended. A backup may take one interval, but at most six hours.
func (s Settings) Overdue(since, now time.Time) bool {
	times, err := s.Times()
	if err != nil {
		return true
	}
	due := times.Next(since)
	return now.Sub(due) > min(times.Next(due).Sub(due), 6*time.Hour)
}
