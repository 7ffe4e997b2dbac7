package app

import (
	"strings"
	"testing"
)

func TestMomentNeedsATimeZone(t *testing.T) {
	t.Parallel()
	const noZone, invalid = "is not a moment with a date, a time and a time zone", "there is no such date or time"
	for text, want := range map[string]string{
		"2027-01-05T14:28:00Z":           "backup.20270105T142800Z",
		"2027-01-05t14:28z":              "backup.20270105T142800Z",
		"2027-01-05T15:28:00+01:00":      "backup.20270105T142800Z",
		"2027-01-05 08:58:00-0530":       "backup.20270105T142800Z",
		"2027-01-05 14:28:00 UTC":        "backup.20270105T142800Z",
		"2027-01-05 15:28:00.25+01":      "backup.20270105T142800.25Z",
		"2027-01-05T14:28:00.123456789Z": "backup.20270105T142800.123456Z",
		"2027-01-05T14:28:00":            noZone,
		"2027-01-05 15:28:00 CET":        noZone,
		"2027-01-05":                     noZone,
		"14:28Z":                         noZone,
		"05.01.2027 14:28 UTC":           noZone,
		"2027-02-30T14:28:00Z":           invalid,
		"2027-01-05T24:28:00Z":           invalid,
	} {
		moment, err := ParseMoment(text)
		switch {
		case !IsMoment(text):
			t.Errorf("%s is not taken for a moment", text)
		case err != nil && !strings.Contains(err.Error(), want), err == nil && PointName(text) != want:
			t.Errorf("%s: got %s (%v), want %s", text, PointName(text), err, want)
		case err == nil && !MomentOf(BackupID(want)).Equal(moment):
			t.Errorf("%s doesn't lead back to %s", want, moment)
		}
	}

	for _, name := range []string{"db-g0-17.6", "backup.12345678", "12345678", "latest"} {
		if IsMoment(name) || PointName(name) != name || !MomentOf(BackupID(name)).IsZero() {
			t.Errorf("%s is taken for a moment", name)
		}
	}
}
