package backups

import (
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestWhenACheckIsDue(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Date(2027, 1, 8, 3, 30, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		last  backup.Status
		isDue bool
	}{
		"never checked":           {backup.Status{}, true},
		"six days ago":            {backup.Status{LastSuccess: now.Add(-week + 24*time.Hour)}, false},
		"nearly a week ago":       {backup.Status{LastSuccess: now.Add(-week + time.Hour)}, true},
		"the clock has gone back": {backup.Status{LastSuccess: now.Add(time.Hour)}, true},
		"the last one has failed": {backup.Status{LastSuccess: now, Error: "damaged"}, true},
	} {
		if got := isCheckDue(backup.Check{Every: week}, c.last, now); got != c.isDue {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestWhatACheckReads(t *testing.T) {
	usual := backup.Check{Percent: 5, ReadsAllUpTo: 100}
	small := []backup.Snapshot{{Owner: "a", Size: 55, Added: 5}, {Owner: "b", Size: 30, Added: 30}, {Owner: "a", Size: 60, Added: 60}}
	large := []backup.Snapshot{{Owner: "a", Size: 101, Added: 1}, {Owner: "a", Size: 10, Added: 10}} // the backup that has added its data has expired
	for name, c := range map[string]struct {
		config  backup.Check
		last    backup.Status
		backups []backup.Snapshot
		want    string
	}{
		"a small repository": {usual, backup.Status{}, small, "--read-data"},
		"a large one":        {usual, backup.Status{Checks: 2}, large, "--read-data-subset 3/20"},
		"the next round":     {usual, backup.Status{Checks: 20}, large, "--read-data-subset 1/20"},
		"an unknown size":    {usual, backup.Status{}, nil, "--read-data-subset 1/20"},
		"no data":            {backup.Check{ReadsAllUpTo: 100}, backup.Status{}, small, ""},
		"after a failure":    {usual, backup.Status{Error: "damaged", Options: []string{"--read-data"}}, large, "--read-data"},
	} {
		if got := strings.Join(checkOptions(c.config, c.last, c.backups), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
