package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// history returns the backups of an owner. Each word is an origin and a day, such as "a1", and becomes the ID.
// The origin "u" stands for a backup whose tags were removed. A word such as "b5@3" is a backup of an origin that was restored on day 3.
func history(t *testing.T, owner, words string) (c catalog) {
	t.Helper()
	for word := range strings.FieldsSeq(words) {
		word, recovered, _ := strings.Cut(word, "@")
		var day, dayOfRecovery int
		if _, err := fmt.Sscan(word[1:]+" "+recovered+" 0", &day, &dayOfRecovery); err != nil {
			t.Fatal(err)
		}
		c = append(c, backup.Snapshot{
			ID: word, Owner: owner, Origin: word[:1], Time: time.Date(2026, 1, day, 3, 30, 0, 0, time.UTC), Size: 2048, Complete: true,
		})
		switch last := &c[len(c)-1]; {
		case dayOfRecovery > 0:
			last.RecoveredAt = time.Date(2026, 1, dayOfRecovery, 12, 0, 0, 0, time.UTC)
		case last.Origin == "u":
			*last = backup.Snapshot{ID: word, Owner: owner, Time: last.Time, Unverified: true}
		}
	}
	slices.Reverse(c)
	return c
}

const asks = "Set backup.restore to the ID"

// expect compares an answer with want. If there is an error, want is a part of its text.
func expect(t *testing.T, name, got string, err error, want string) {
	t.Helper()
	if err == nil && got == want {
		return
	}
	if err == nil || !strings.Contains(want, " ") || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %q (%v), want %q", name, got, err, want)
	}
}

func TestLatestIsNeverAGuess(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, backups, here, want string }{
		{"the same server", "a1 a2", "a", "a2"},
		{"a new server", "a1 a2", "n", "a2"},
		{"a trial has the last word", "a1 a2 b3", "n", asks},
		{"a trial between two backups", "a1 b2 a3", "n", asks},
		{"a trial that goes on", "a1 b2 a3 b4 a5 b6", "n", asks},
		{"a successor, or a trial that has outlived the server", "a1 a2 b3 b50 b99", "n", asks},
		{"a second loss", "a1 a2 b3@2", "n", "b3"},
		{"a third loss", "a1 b2@1 c4@3", "n", "c4"},
		{"a trial that the real server has outlived", "a1 a2 b3@1", "n", asks},
		{"a trial of a successor", "a1 b2@1 b3@1 c4@2", "n", asks},
		{"three origins", "a1 b2 c3", "n", asks},
		{"the server of a trial takes over", "a1 b2 a3 b4 b5", "b", asks},
		{"the real server, after a trial", "a1 a2 b3", "a", asks},
		{"the real server, long after a trial", "a1 b2 a3 a32", "a", "a32"},
		{"a successor after 29 days", "a1 a2 b3 b31", "b", asks},
		{"a successor after 30 days", "a1 a2 b3 b32", "b", "b32"},
		{"a successor with a recent trial", "a1 b3 c90 b99", "b", asks},
		{"a server that another has replaced", "a1 b2 b99", "a", asks},
		{"the newest is unverified", "a1 u2", "a", asks},
		{"a trial after backups that have lost their tags", "u1 a2", "n", asks},
		{"the real server, long after a backup has lost its tags", "u1 a2 a32", "a", "a32"},
	} {
		got, err := history(t, "shop", c.backups).choose(choiceOf(Latest), time.Time{}, c.here, "shop")
		expect(t, c.name, got.ID, err, c.want)
	}
}

func TestWhichBackupIsChosen(t *testing.T) {
	t.Parallel()
	shrunk := history(t, "shop", "a1 a2")
	shrunk[0].LastBeforeLoss = "a1"
	for _, c := range []struct {
		name     string
		backups  catalog
		id, want string
	}{
		{"an ID", history(t, "shop", "a1 a2"), "a1", "a1"},
		{"an unknown ID", history(t, "shop", "a1 a2"), "b1", "no complete backup b1"},
		{"those of another owner", history(t, "blog", "a1"), Latest, `no complete backup of "shop"`},
		{"the newest has lost its data", shrunk, Latest, "has lost most of its data"},
		{"the only one is unverified", history(t, "shop", "u1"), Latest, "has lost the tag"},
	} {
		got, err := c.backups.choose(choiceOf(c.id), time.Time{}, "a", "shop")
		expect(t, c.name, got.ID, err, c.want)
	}
}

// withLog gives each of the backups a write-ahead log up to noon of a day.
func withLog(c catalog, day int) catalog {
	for n, s := range c {
		c[n].Log = backup.Replayable{From: s.Time, Until: time.Date(2026, 1, day, 12, 0, 0, 0, time.UTC)}
	}
	return c
}

func TestWhichBackupGetsTheWriteAheadLog(t *testing.T) {
	t.Parallel()
	const (
		first, second = "2026-01-01T10:00:00Z", "2026-01-02T10:00:00Z"
		a1, a2        = "a1a1a1a1", "a2a2a2a2"
	)
	logged := withLog(history(t, "shop", "a1 a2"), 4)
	logged[0].ID, logged[1].ID = a2, a1
	original := withLog(history(t, "blog", "a1 a3"), 4)
	briefTrial := history(t, "shop", "b6@5")
	briefTrial[0].StartsLog = true
	for _, c := range []struct {
		name         string
		backups      catalog
		choice, want string
	}{
		{"the latest", logged, Latest, a2},
		{"a backup alone", logged, a1, a1},
		{"a moment", logged, first, a1},
		{"a later moment", logged, second, a2},
		{"a moment on a named backup", logged, a1 + "@" + second, a1},
		{"a moment before the named backup", logged, a2 + "@" + first, "is too early"},
		{"a moment without backups", nil, first, "has no write-ahead log"},
		{"a moment before a copy was made", slices.Concat(original, logged[:1]), first, "a1"},
		{"a moment of both the copy and its original", slices.Concat(original, logged), "2026-01-03T10:00:00Z", a2},
		{"a moment that only the original has", slices.Concat(original, withLog(history(t, "shop", "a1"), 1)), second, "doesn't have the writes"},
		{"the log doesn't continue the newest backup", slices.Concat(history(t, "shop", "a3"), logged), Latest, a2},
		{"a trial that the real server's log has outlived", slices.Concat(history(t, "shop", "b3@2"), logged), Latest, "UTC: " + a2 + "@latest"},
		{"a trial while the real server was idle", slices.Concat(briefTrial, logged), Latest, `the form that ends in "@latest"`},
		{"a successor", slices.Concat(history(t, "shop", "b6@5"), logged), Latest, "b6"},
	} {
		got, err := c.backups.choose(choiceOf(c.choice), time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC), "a", "shop", "blog")
		expect(t, c.name, got.ID, err, c.want)
	}
}

func TestOriginsOfOtherOwnersDontCount(t *testing.T) {
	t.Parallel()
	got, err := slices.Concat(history(t, "blog", "b3"), history(t, "shop", "a1 a2")).choose(choiceOf(Latest), time.Time{}, "n", "shop")
	expect(t, "shop", got.ID, err, "a2")
}

func TestRefusalListsTheLatestBackupOfEachOrigin(t *testing.T) {
	t.Parallel()
	_, err := history(t, "shop", "a1 a2 b3").choose(choiceOf(Latest), time.Time{}, "a", "shop")
	expect(t, "list", "", err, `
- b3: 2026-01-03 03:30:00 UTC, 2.0 KiB, origin b, its only backup
- a2: 2026-01-02 03:30:00 UTC, 2.0 KiB, origin a (this server), 2 backups since 2026-01-01
`)
	if strings.Contains(err.Error(), "@latest") {
		t.Errorf("it offers a write-ahead log that no backup has: %v", err)
	}
}
