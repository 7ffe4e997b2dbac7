package backups

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// nightsWith returns the backups of some nights, newest first, with the IDs 1, 2 and so on. Each word is a size, and may end with a letter:
// a if the user accepts it, n if a new server makes it, u if it has no afterTag, i if it is incomplete, l if it has 1000 bytes of logs too,
// and p if it is of a PostgreSQL App.
func nightsWith(words string) (all []backup.Snapshot) {
	origin := "first"
	for n, word := range strings.Fields(words) {
		digits := strings.TrimRight(word, "anuilp")
		size, _ := strconv.ParseInt(digits, 10, 64)
		letter := strings.TrimPrefix(word, digits)
		if letter == "n" {
			origin = "second"
		}

		s := backup.Snapshot{ID: fmt.Sprint(n + 1), Owner: "shop", Origin: origin, Size: size, Complete: letter != "i"}
		if strings.Contains(letter, "l") {
			s.Logs = 1000
			s.Size += s.Logs
		}
		s.Time = time.Date(2026, 1, n+1, 3, 30, 0, 0, time.UTC)
		if strings.Contains(letter, "p") {
			s.Log.From = s.Time
		}
		after, special := map[string]string{"a": noBaseline, "u": ""}[letter]
		if !special {
			after = nextBaseline(all, s.Owner, origin, s.Time)
		}
		s.LastBeforeLoss = backupBeforeLoss(s, after, all)
		all = slices.Insert(all, 0, s)
	}
	return all
}

func TestLossShowsUntilItIsRepairedOrAccepted(t *testing.T) {
	for _, c := range []struct{ name, nights, fuller string }{
		{"the first backup", "100", ""},
		{"half is left", "100 50", ""},
		{"less than half is left", "100 49", "1"},
		{"the nights after", "90 100 1 1 2", "2"},
		{"only the logs of a database shrink", "100l 100", ""},
		{"its logs hide a loss", "100 1l", "1"},
		{"PostgreSQL after a backup that has not recorded its logs", "1100 100lp", ""},
		{"and after one that has", "100lp 1lp", "1"},
		{"a slow decline", "100 60 40 25", ""},
		{"the data is back", "100 1 99", ""},
		{"it is accepted", "100 1 1a 1", ""},
		{"another loss after that", "100 10a 1", "2"},
		{"a new server", "100 1n 1", "1"},
		{"an incomplete backup in between", "100 1i 1", "1"},
		{"backups without the tag", "100u 1u", "1"},
		{"a loss before the first backup with the tag", "100u 1u 1", "1"},
	} {
		if got := nightsWith(c.nights)[0].LastBeforeLoss; got != c.fuller {
			t.Errorf("%s: the fuller backup is %q, want %q", c.name, got, c.fuller)
		}
	}
}

func TestWhichBackupTheNextOneIsComparedWith(t *testing.T) {
	const want = "03-01T03:30"
	now := time.Date(2027, 3, 10, 12, 0, 0, 0, time.UTC)
	for _, other := range []string{"03-05T03:30 wiki", "03-05T03:30 incomplete", "12-24T03:30", "03-05T03:30 elsewhere"} {
		all, _ := history(t, []string{other, want})
		if got := nextBaseline(all, "shop", "here", now); got != unixSeconds(all[1]) {
			t.Errorf("%s is the baseline", other)
		}

		all[0].Size = 100
		all[1].Size = 100
		small := backup.Snapshot{Owner: "shop", Time: now, Size: 1}
		if got := backupBeforeLoss(small, "", all); got != want && all[0].Origin == "here" {
			t.Errorf("without a tag, %s is the fuller one", got)
		}
	}
}
