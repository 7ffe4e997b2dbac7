package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

func hour(n int) time.Time { return time.Date(2027, 1, 5, n, 0, 0, 0, time.UTC) }

// backupsOf reads backups from words such as "a2-5": the origin a has made a backup at 2:00, whose WAL reaches 5:00. "a2" has no WAL.
func backupsOf(words string) (all []Snapshot) {
	for word := range strings.FieldsSeq(words) {
		var from, until int
		_, _ = fmt.Sscanf(word[1:], "%d-%d", &from, &until)
		s := Snapshot{ID: word, Owner: "db", Origin: word[:1], Time: hour(from)}
		if until > 0 {
			s.Log = Replayable{From: hour(from), Until: hour(until), Bytes: uint64(until - from)}
		}
		all = append(all, s)
	}
	return all
}

func TestOnWhichBackupAMomentIsReplayed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		backups string // newest first
		hour    int
		want    string
	}{
		{"a4-9 a2-9", 2, "a2-9"},
		{"a4-9 a2-9", 3, "a2-9"},
		{"a4-9 a2-9", 9, "a4-9"},
		{"a4 a2-9", 5, "a2-9"},
		{"b4-9 b2-9", 5, "b4-9"},
		{"b4-9 a2-9", 5, "a2-9"}, // a is this server
		{"c4-9 b2-9", 3, "b2-9"},
		{"c4-9 b2-9", 5, `Choose one of "c4-9@2027-01-05T05:00:00Z" (origin c, until 2027-01-05 09:00:00 UTC), "b2-9@`},
		{"a4 a2", 3, "the repository has no write-ahead log of it"},
		{"a4-9 a2-9 a1", 1, `too early for the backups and their write-ahead log. The earliest moment that works is "2027-01-05T02:00:00Z"`},
		{"a4-9 a2-9", 10, `doesn't have the writes up to 2027-01-05T10:00:00Z. The latest moment that works is "2027-01-05T09:00:00Z"`},
		{"a4-9 a2-9", 13, "is in the future"},
		{"a8-9 a6-7 a2-4", 5, `in a gap of the write-ahead log. The nearest moments that work are "2027-01-05T04:00:00Z" and "2027-01-05T06:00:00Z"`},
	} {
		got, err := BaseFor(backupsOf(c.backups), hour(c.hour), hour(12), "a")
		isRefused := errors.Is(err, ErrNoMoment) && strings.Contains(c.want, " ") && strings.Contains(err.Error(), c.want)
		if got.ID != c.want && !isRefused {
			t.Errorf("%+v: got %s (%v)", c, got.ID, err)
		}
	}
}

func TestPeriodsHaveOnlyMomentsThatWork(t *testing.T) {
	t.Parallel()
	all := backupsOf("a10-10 a8-9 a5 a3-4 a2-6 a1-2")
	for n := range all {
		all[n].Log.From = all[n].Log.From.Add(-time.Millisecond)
	}
	all[0].Log.From, all[0].Log.Until = hour(10).Add(time.Millisecond), hour(10).Add(2*time.Millisecond) // it has no whole second
	all[1].Log.Until = hour(9).Add(999 * time.Millisecond)

	if got, want := fmt.Sprint(Periods(all)), fmt.Sprint([]Period{{hour(8), hour(9)}, {hour(1), hour(6)}}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLatestHasTheNewestData(t *testing.T) {
	t.Parallel()
	for words, want := range map[string]string{"a4-9 a2-9": "a4-9", "a4 a2-9": "a2-9", "a4 a2-3": "a4", "a4 b2-9": "a4"} {
		if all := backupsOf(words); Furthest(all[0], all).ID != want {
			t.Errorf("%s: got %s, want %s", words, Furthest(all[0], all).ID, want)
		}
	}

	all := backupsOf("a4 a2-9")
	all[1].Owner = "the original of a copy"
	if got := Furthest(all[0], all); got.ID != "a4" {
		t.Errorf("got %s, which is of another App", got.ID)
	}
}

func TestChoiceIsReadAsWritten(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"latest", "5920097c", "5920097c@latest", "5920097c@2027-01-05T14:28:00Z", "2027-01-05T14:28:00.5Z"} {
		if c, err := ParseChoice(text); err != nil || c.String() != text {
			t.Errorf("%s: got %s (%v)", text, c, err)
		}
	}
	for text, cause := range map[string]string{
		"": "is neither", "5920": "is neither", "5920097c@5920097c": "is neither", "x@latest": "is neither", "2027-01-05T14:28": "time zone",
	} {
		if _, err := ParseChoice(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: got %v, want %q", text, err, cause)
		}
	}
}

func TestSizeOfTheLogEndsWithTheNextBackup(t *testing.T) {
	t.Parallel()
	all := backupsOf("a6-9 a4-9 a1-9")
	for choice, want := range map[Choice]uint64{{Moment: hour(2)}: 3, {IsLatest: true}: 8, {ID: "a1-9"}: 0} {
		if got := choice.BytesToReplay(all[2], all); got != want {
			t.Errorf("%s: got %d, want %d", choice, got, want)
		}
	}
}
