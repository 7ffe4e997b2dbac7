package app

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// A PostgreSQL App can return to any moment that its backups and its write-ahead log cover. This file reads such a moment, which a user may write
// wherever the ID of a backup is accepted.

// MomentExample is a moment for messages.
const MomentExample = "2027-01-05T14:28:00Z"

// momentIDLayout spells a moment so that it can be part of the name of a volume or a snapshot.
const momentIDLayout = "20060102T150405.999999Z"

var (
	// startsLikeMoment matches a date or a time of day. No name and no ID of a backup begins that way.
	startsLikeMoment = regexp.MustCompile(`^\d{1,4}[-:/.]\d`)
	// momentSpelling also matches the forms that psql, PostgreSQL's log and `homelabops history` print.
	momentSpelling = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(?:Z|UTC|([+-]\d\d)(?::?(\d\d))?)$`)
)

// IsMoment reports whether text is meant as a moment. It may still be invalid.
func IsMoment(text string) bool { return startsLikeMoment.MatchString(text) }

// ParseMoment parses a date and a time with a time zone, to the microsecond. It accepts no abbreviation except UTC, because those are ambiguous.
func ParseMoment(text string) (time.Time, error) {
	parts := momentSpelling.FindStringSubmatch(strings.ToUpper(text))
	if parts == nil {
		return time.Time{}, fmt.Errorf("%q is not a moment with a date, a time and a time zone. Write it like %q in UTC, or like %q",
			text, MomentExample, "2027-01-05T15:28:00+01:00")
	}

	clock := parts[2] + cmp.Or(parts[3], ":00")
	zone := cmp.Or(parts[4], "+00") + ":" + cmp.Or(parts[5], "00")
	moment, err := time.Parse(time.RFC3339Nano, parts[1]+"T"+clock+zone)
	if err != nil {
		return time.Time{}, fmt.Errorf("%q is not a valid moment: there is no such date or time", text)
	}
	return moment.UTC().Truncate(time.Microsecond), nil
}

// MomentText returns a moment as a user writes it.
func MomentText(moment time.Time) string { return moment.UTC().Format(time.RFC3339Nano) }

// MomentID returns the text that stands for a moment in the place of a backup's ID.
func MomentID(moment time.Time) string { return moment.UTC().Format(momentIDLayout) }

// MomentOf is the inverse of MomentID. It returns the zero time for any other ID.
func MomentOf(id string) time.Time {
	moment, _ := time.Parse(momentIDLayout, id)
	return moment
}

// PointName returns the name of the restore point that a value of restore_point stands for. That is the value itself, unless it is a valid moment.
func PointName(text string) string {
	if moment, err := ParseMoment(text); err == nil {
		return BackupPoint(MomentID(moment))
	}
	return text
}
