// Package crontab evaluates the cron expressions of backups and jobs in a time zone.
package crontab

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // images and agents may lack the files of the time zones

	"github.com/robfig/cron/v3"
)

// Schedule returns the first scheduled time after a given one.
type Schedule = cron.Schedule

// CheckZone returns an error unless name is a time zone, or empty for UTC.
func CheckZone(name string) error {
	if _, err := time.LoadLocation(name); err != nil || name == "Local" {
		return fmt.Errorf("%q is not a time zone such as \"Europe/Berlin\"", name)
	}
	return nil
}

// Invalid returns the error for an expression that can't be used.
func Invalid(expression string, cause error) error {
	return fmt.Errorf("%q is not a schedule such as \"30 3 * * *\" (minute, hour, day, month, weekday): %w", expression, cause)
}

// Parse parses an expression with five fields, or a shortcut such as @daily. An empty zoneName means UTC.
func Parse(expression, zoneName string) (Schedule, error) {
	if err := CheckZone(zoneName); err != nil {
		return nil, err
	}
	zone, _ := time.LoadLocation(zoneName)

	times, err := cron.ParseStandard("CRON_TZ=" + zone.String() + " " + withSundayAsZero(expression))
	if err != nil {
		return nil, Invalid(expression, err)
	}
	if times.Next(time.Now()).IsZero() {
		return nil, Invalid(expression, errors.New("that day never comes"))
	}

	// Daylight saving time needs special handling, unless the schedule runs every hour.
	if spec, is := times.(*cron.SpecSchedule); is && spec.Hour&allHours != allHours {
		spec.Location = time.UTC
		return wallClockSchedule{spec, zone}, nil
	}
	return times, nil
}

// upToSeven matches a weekday of 7, or a range of weekdays that ends with 7.
var upToSeven = regexp.MustCompile(`^(?:([0-7])-)?7(?:/([1-9]))?$`)

// withSundayAsZero rewrites the weekday 7, which Docker and crontab(5) accept for Sunday, and package cron 3.0 doesn't.
func withSundayAsZero(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) != 5 {
		return expression
	}

	var days []string
	for entry := range strings.SplitSeq(fields[4], ",") {
		match := upToSeven.FindStringSubmatch(entry)
		if match == nil {
			days = append(days, entry)
			continue
		}
		first, err := strconv.Atoi(match[1])
		if err != nil {
			first = 7
		}
		step, _ := strconv.Atoi(match[2])
		for day := first; day <= 7; day += max(step, 1) {
			days = append(days, strconv.Itoa(day%7))
		}
	}
	return strings.Join(fields[:4], " ") + " " + strings.Join(days, ",")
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
