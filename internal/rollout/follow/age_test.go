package follow

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func day(n int) time.Time { return time.Date(2027, time.March, n, 4, 0, 0, 0, time.UTC) }

var threeDays = Policy{MinAge: 72 * time.Hour}

func noObjection(Tag) string { return "" }

func TestWhichBuildIsOldEnough(t *testing.T) {
	// A letter is a build, and a position is a day from the 1st on. A day with a dot has no apply.
	for _, c := range []struct {
		what, tag, runs string
		created         time.Time
	}{
		{"no date", "abbbb", "aaaab", time.Time{}},
		{"a reproducible image", "abbbb", "aaaab", time.Unix(0, 0)},
		{"the date of an earlier commit", "aaaabbbb", "aaaaaaab", day(2)},
		{"a date in the future", "abbbb", "aaaab", day(30)},
		{"a true date between two applies", "a...b", "a...b", day(2)},
		{"a true date that is too recent", "a...bb", "a...ab", day(3)},
		{"a true date after the creation", "....b", "....b", day(2)},
		{"a date before the creation", "....b", "....a", day(-5)},
		{"a tag that moves each day", "abcdefg", "aaaabcd", time.Time{}},
		{"several builds of age", "abc.........d", "aaa.........c", time.Time{}},
		{"a withdrawn build", "abaaaa", "aaaaaa", time.Time{}},
		{"a return to a waiting build", "abcbbbb", "aaaabbb", time.Time{}},
		{"a build that comes again", "ababbbb", "aaaaaab", time.Time{}},
	} {
		record := Record{Present: Build{Digest: "a"}}
		runs := []byte(c.tag)
		for n, build := range c.tag {
			if build == '.' {
				continue
			}
			record.Latest = Build{Digest: string(build), Created: c.created}
			record.sight(day(n+1), day(1), threeDays.MinAge)
			tag := threeDays.Decide(map[string]Record{"web": record}, noObjection)[0]
			record.Advance(tag.Latest)
			runs[n] = tag.Latest.Digest[0]
			if record.Moved() != (len(tag.Later) > 0) {
				t.Errorf("%s: on day %d, it warns %v", c.what, n+1, tag.Later)
			}
		}
		if string(runs) != c.runs {
			t.Errorf("%s: it runs %s, want %s", c.what, runs, c.runs)
		}
	}
}

func TestBuildsOfOneReleaseHaveOneAge(t *testing.T) {
	seen := func(version string, on, since int) Sighting {
		return Sighting{Build: Build{Digest: fmt.Sprint(version, "@", on), Version: version}, Seen: day(on), Since: day(since)}
	}
	record := func(version string, pending ...Sighting) Record {
		return Record{Present: Build{Digest: "old", Version: version}, Latest: pending[len(pending)-1].Build, Pending: pending, Checked: day(10)}
	}
	deleted := seen("2", 6, 6)
	deleted.Gone = true
	server := record("1", seen("2", 6, 6), seen("3", 7, 7))
	for what, c := range map[string]struct {
		own, other  Record
		gets, warns string
	}{
		"a worker of the same age":    {server, server, "3@7", ""},
		"a later worker":              {server, record("1", seen("2", 7, 7), seen("3", 8, 8)), "2@6", "until 2027-03-11 04:00 UTC"},
		"another application":         {server, record("0", seen("3", 8, 8)), "3@7", ""},
		"no versions, seen together":  {record("", seen("", 9, 7)), record("", seen("", 9, 8)), "old", "until 2027-03-11"},
		"no versions, seen apart":     {record("", seen("", 7, 7)), record("", seen("", 9, 8)), "@7", ""},
		"a deleted worker":            {server, record("1", deleted, seen("3", 8, 8)), "old", "the registry has deleted"},
		"a build after a deleted one": {record("1", deleted, seen("3", 7, 7)), server, "3@7", ""},
	} {
		tag := threeDays.Decide(map[string]Record{"server": c.own, "worker": c.other}, noObjection)[0]
		warnsRightly := strings.Contains(fmt.Sprint(tag.Later), c.warns) && (len(tag.Later) > 0) == (c.warns != "")
		if tag.Latest.Digest != c.gets || !warnsRightly {
			t.Errorf("%s: it gets %s, and warns %v", what, tag.Latest.Digest, tag.Later)
		}
	}
}

func TestNoBuildStaysPendingAfterAnUnknownOne(t *testing.T) {
	record := Record{Present: Build{Digest: "a"}, Pending: []Sighting{{Build: Build{Digest: "b"}}}}
	record.Advance(Build{Digest: "c"})
	if len(record.Pending) > 0 {
		t.Errorf("it could return to %v", record.Pending)
	}
}
