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
	// Each character is one day, starting on the 1st. A letter names a build, and a dot is a day without an apply.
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
		record := Record{Running: Build{Digest: "a"}}
		runs := []byte(c.tag)
		for n, build := range c.tag {
			if build == '.' {
				continue
			}
			record.Latest = Build{Digest: string(build), Created: c.created}
			record.addPending(day(n+1).Add(-time.Duration(n)*time.Second), day(1), threeDays.MinAge) // each night a little earlier
			tag := threeDays.Decide(map[string]Record{"web": record}, noObjection)[0]
			record.Advance(tag.Latest)
			runs[n] = tag.Latest.Digest[0]
			if record.Moved() != (len(tag.AgeWarnings) > 0) {
				t.Errorf("%s: on day %d, it warns %v", c.what, n+1, tag.AgeWarnings)
			}
		}
		if string(runs) != c.runs {
			t.Errorf("%s: it runs %s, want %s", c.what, runs, c.runs)
		}
	}
}

func TestBuildsOfOneReleaseHaveOneAge(t *testing.T) {
	seen := func(version string, on, since int) PendingBuild {
		return PendingBuild{Build: Build{Digest: fmt.Sprint(version, "@", on), Version: version}, FirstSeen: day(on), AgeStart: day(since)}
	}
	record := func(version string, pending ...PendingBuild) Record {
		return Record{Running: Build{Digest: "old", Version: version}, Latest: pending[len(pending)-1].Build, Pending: pending, CheckedAt: day(10)}
	}
	deleted := seen("2", 6, 6)
	deleted.IsDeleted = true
	deletedEarly := seen("2", 8, 8)
	deletedEarly.IsDeleted = true
	server := record("1", seen("2", 6, 6), seen("3", 7, 7))
	for what, c := range map[string]struct {
		own, other  Record
		gets, warns string
	}{
		"a worker of the same age":    {server, server, "3@7", ""},
		"a later worker":              {server, record("1", seen("2", 7, 7), seen("3", 8, 8)), "2@6", "until 2027-03-11 03:00 UTC"},
		"an earlier worker":           {record("1", seen("2", 8, 8)), server, "old", "until 2027-03-11 03:00 UTC"},
		"another application":         {server, record("0", seen("3", 8, 8)), "3@7", ""},
		"no versions, seen together":  {record("", seen("", 9, 7)), record("", seen("", 9, 8)), "old", "until 2027-03-11"},
		"no versions, seen apart":     {record("", seen("", 7, 7)), record("", seen("", 9, 8)), "@7", ""},
		"a deleted worker":            {server, record("1", deleted, seen("3", 8, 8)), "old", "the registry has deleted"},
		"a deleted server":            {record("1", deleted, seen("3", 8, 8)), server, "old", "the registry has deleted"},
		"a young, deleted build":      {record("1", deletedEarly, seen("2", 9, 7)), server, "2@9", ""},
		"a deleted successor":         {record("1", seen("1.5", 6, 6), deletedEarly), server, "1.5@6", ""},
		"a build after a deleted one": {record("1", deleted, seen("3", 7, 7)), server, "3@7", ""},
	} {
		tag := threeDays.Decide(map[string]Record{"server": c.own, "worker": c.other}, noObjection)[0]
		warnsRightly := strings.Contains(fmt.Sprint(tag.AgeWarnings), c.warns) && (len(tag.AgeWarnings) > 0) == (c.warns != "")
		if tag.Latest.Digest != c.gets || !warnsRightly {
			t.Errorf("%s: it gets %s, and warns %v", what, tag.Latest.Digest, tag.AgeWarnings)
		}
	}
}

func seenOn(n int, digest string) PendingBuild {
	return PendingBuild{Build: Build{Digest: digest}, FirstSeen: day(n), AgeStart: day(n)}
}

func TestWhatAPlanSaysOfAWaitingBuild(t *testing.T) {
	const waits, undated, movedOn, apply = "waits for min_age", "its date may be false", "has moved on", "Apply this plan"
	dated := seenOn(9, "b")
	dated.AgeStart = day(8)
	nightly := Policy{MinAge: threeDays.MinAge, IsNightlyCheck: true}
	for what, c := range map[string]struct {
		policy  Policy
		pending []PendingBuild
		says    string
	}{
		"a true date":            {threeDays, []PendingBuild{dated}, waits},
		"no date":                {threeDays, []PendingBuild{seenOn(9, "b")}, waits + undated},
		"a successor from today": {threeDays, []PendingBuild{dated, seenOn(10, "c")}, waits + movedOn + apply},
		"the nightly job":        {nightly, []PendingBuild{dated}, ""},
	} {
		record := Record{Running: Build{Digest: "a"}, Latest: c.pending[len(c.pending)-1].Build, Pending: c.pending, CheckedAt: day(10)}
		warnings := fmt.Sprint(c.policy.Decide(map[string]Record{"web": record}, noObjection)[0].AgeWarnings)
		for _, part := range []string{waits, undated, movedOn, apply} {
			if want := strings.Contains(c.says, part); strings.Contains(warnings, part) != want {
				t.Errorf("%s: it warns %s, want %q: %t", what, warnings, part, want)
			}
		}
	}
}

func TestWhatARefreshRecords(t *testing.T) {
	now := day(10)
	recently := now.Add(-time.Minute)
	for _, c := range []struct {
		what, latest  string
		policy        Policy
		pending       []PendingBuild
		before, after time.Time // the last check
		keeps         string
	}{
		{"the tag has not moved", "a", threeDays, nil, day(9), now, ""},
		{"the same, soon after a check", "a", threeDays, nil, recently, recently, ""},
		{"the same, without min_age", "a", Policy{}, nil, day(9), day(9), ""},
		{"a known build", "b", threeDays, []PendingBuild{seenOn(8, "b")}, day(8), now, "b"},
		{"a known build, without min_age", "b", Policy{}, []PendingBuild{seenOn(8, "b")}, day(8), day(8), "b"},
		{"a successor that may still wait for another image", "c", threeDays, []PendingBuild{seenOn(2, "b"), seenOn(5, "c")}, day(9), now, "bc"},
		{"a successor of twice the age", "c", threeDays, []PendingBuild{seenOn(2, "b"), seenOn(4, "c")}, day(9), now, "c"},
	} {
		record := Record{Running: Build{Digest: "a"}, Latest: Build{Digest: c.latest}, Pending: c.pending, CheckedAt: c.before}
		record.addPending(now, day(1), c.policy.MinAge)

		var kept []string
		for _, s := range record.Pending {
			kept = append(kept, s.Digest)
		}
		if strings.Join(kept, "") != c.keeps || !record.CheckedAt.Equal(c.after) {
			t.Errorf("%s: it keeps %q, and its last check is %s", c.what, kept, record.CheckedAt)
		}
	}
}

func TestWhatHoldsABuildOfAgeBack(t *testing.T) {
	// The workload runs a. The build b is old enough, and c is not.
	for _, c := range []struct {
		what, latest, rejected, objection string
		unchecked                         bool // the tag of another image
		chosen, held                      string
	}{
		{what: "nothing", latest: "c", chosen: "b"},
		{what: "its rollback", latest: "c", rejected: "b", chosen: "b", held: "rolled back"},
		{what: "the rollback of the latest build", latest: "c", rejected: "c", chosen: "c", held: "rolled back"},
		{what: "an unchecked worker", latest: "c", unchecked: true, chosen: "b", held: "could not be checked"},
		{what: "an objection comes first", latest: "c", objection: "major", unchecked: true, chosen: "b", held: "major"},
		{what: "a silent registry offers no build", objection: "major", unchecked: true},
	} {
		record := Record{
			Running: Build{Digest: "a"}, Latest: Build{Digest: c.latest}, Pending: []PendingBuild{seenOn(2, "b"), seenOn(9, "c")}, CheckedAt: day(10),
		}
		if c.rejected != "" {
			record.Reject(c.rejected, "")
		}

		tag := threeDays.Decide(map[string]Record{"server": record, "worker": {CheckFailed: c.unchecked}}, func(Tag) string { return c.objection })[0]

		if tag.Latest.Digest != c.chosen || (tag.HoldReason == "") != (c.held == "") || !strings.Contains(tag.HoldReason, c.held) {
			t.Errorf("%s: it chooses %q, which is held by %q", c.what, tag.Latest.Digest, tag.HoldReason)
		}
	}
}

func TestNoBuildWaitsWithoutMinAge(t *testing.T) {
	record := Record{Running: Build{Digest: "a"}, Latest: Build{Digest: "b"}}
	tag := Policy{}.Decide(map[string]Record{"web": record}, noObjection)[0]
	if tag.Latest.Digest != "b" {
		t.Errorf("it gets %s", tag.Latest.Digest)
	}
}

func TestNoBuildStaysPendingAfterAnUnknownOne(t *testing.T) {
	record := Record{Running: Build{Digest: "a"}, Pending: []PendingBuild{{Build: Build{Digest: "b"}}}}
	record.Advance(Build{Digest: "c"})
	if len(record.Pending) > 0 {
		t.Errorf("it could return to %v", record.Pending)
	}
}
