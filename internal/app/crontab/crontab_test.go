package crontab

import (
	"strings"
	"testing"
	"time"
)

func TestNextTimes(t *testing.T) {
	for _, c := range []struct{ what, expression, zone, after, want string }{
		{"UTC by default", "0 3 * * *", "", "2027-01-08 12:00", "01-09 03:00, 01-10 03:00"},
		{"Sunday as 7", "0 3 * * 7", "", "2027-01-08 12:00", "01-10 03:00, 01-17 03:00"},
		{"a range that ends with 7", "0 3 * * 6-7", "", "2027-01-08 12:00", "01-09 03:00, 01-10 03:00, 01-16 03:00"},
		{"such a range with a step", "0 3 * * 1-7/3", "", "2027-01-08 12:00", "01-10 03:00, 01-11 03:00, 01-14 03:00"},
		{"a time that summer time skips", "30 2 * * *", "Europe/Berlin", "2027-03-27 00:00", "03-27 01:30, 03-28 01:30, 03-29 00:30"},
		{"a time that winter time repeats", "30 2 * * *", "Europe/Berlin", "2027-10-30 00:00", "10-30 00:30, 10-31 01:30, 11-01 01:30"},
		{"each hour of that night", "30 * * * *", "Europe/Berlin", "2027-10-31 00:00", "10-31 00:30, 10-31 01:30, 10-31 02:30"},
	} {
		times, err := Parse(c.expression, c.zone)
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		at, _ := time.Parse("2006-01-02 15:04", c.after)
		var got []string
		for range strings.Split(c.want, ",") {
			at = times.Next(at)
			got = append(got, at.UTC().Format("01-02 15:04"))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %s in UTC, want %s", c.what, got, c.want)
		}
	}
}

func TestInvalidSchedules(t *testing.T) {
	for _, c := range []struct{ expression, zone, want string }{
		{"", "", "is not a schedule"},
		{"0 0 3 * * *", "", "expected exactly 5 fields"},
		{"61 3 * * *", "", "above maximum"},
		{"0 3 * * 8", "", "above maximum"},
		{"0 3 30 2 *", "", "never comes"},
		{"TZ=UTC", "", "is not a schedule"},
		{"0 3 * * *", "Berlin", "is not a time zone"},
		{"0 3 * * *", "Local", "is not a time zone"},
	} {
		if _, err := Parse(c.expression, c.zone); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q in %q: got %v, want %q", c.expression, c.zone, err, c.want)
		}
	}
}
