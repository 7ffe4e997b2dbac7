package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// history reads backups such as "03-09T03:30 manual" of the year 2027. Each text is also the ID.
func history(t *testing.T, texts []string) (all []backup.Snapshot, failed []string) {
	t.Helper()
	for _, text := range texts {
		words := strings.Fields(text)
		is := func(word string) bool { return slices.Contains(words, word) }
		zone := "Z"
		if is("berlin") {
			zone = "+01:00"
		}
		at, err := time.Parse(time.RFC3339, "2027-"+words[0]+":00"+zone)
		if err != nil {
			t.Fatal(err)
		}
		s := backup.Snapshot{ID: text, Owner: "shop", Origin: "here", Time: at, Manual: is("manual"), Unverified: is("unverified")}
		s.Failed = is("marked")
		s.Complete = !is("incomplete") && !s.Unverified
		switch {
		case is("elsewhere"):
			s.Origin = "elsewhere"
		case is("wiki"):
			s.Owner = "wiki"
		case is("failed"):
			failed = append(failed, text)
		}
		all = append(all, s)
	}
	slices.SortStableFunc(all, func(a, b backup.Snapshot) int { return b.Time.Compare(a.Time) })
	return all, failed
}

func TestWhichBackupsAreForgotten(t *testing.T) {
	t.Parallel()
	type keep = map[string]int
	now := time.Date(2027, 3, 10, 12, 0, 0, 0, time.UTC) // a Wednesday
	for name, c := range map[string]struct {
		keep      keep
		stay, end string // separated by commas
	}{
		"without keep, none": {nil, "03-10T03:30, 01-01T03:30, 01-02T03:30 incomplete failed", ""},
		"last":               {keep{"last": 2}, "03-05T03:30, 03-05T02:30", "03-05T01:30, 03-01T03:30"},
		"hourly":             {keep{"hourly": 2}, "03-05T03:30, 03-04T03:30", "03-05T03:10, 03-04T02:30"},
		"daily counts the days that have a backup": {keep{"daily": 2}, "03-05T03:30, 02-01T09:00", "02-01T03:30, 01-31T03:30"},
		"a week begins on Monday":                  {keep{"weekly": 2}, "03-02T03:30, 02-28T03:30", "03-01T03:30, 02-27T03:30, 02-21T03:30"},
		"monthly":                                  {keep{"monthly": 2}, "03-02T03:30, 02-28T03:30", "03-01T03:30, 02-01T03:30, 01-31T03:30"},
		"yearly":                                   {keep{"yearly": 1}, "03-02T03:30", "01-05T03:30"},
		"one backup counts for several periods":    {keep{"daily": 2, "monthly": 2}, "03-05T03:30, 03-04T03:30, 02-02T03:30", "03-03T03:30, 01-05T03:30"},
		"the oldest stays while a count is left":   {keep{"monthly": 12}, "03-05T03:30, 03-01T03:30", "03-04T03:30"},
		"a day ends in the zone of the backup":     {keep{"daily": 2}, "03-05T00:30 berlin, 03-04T23:30 berlin", "03-03T12:00 berlin"},

		"none of the last two days":           {keep{"last": 1}, "03-10T11:00, 03-10T03:30, 03-09T03:30, 03-08T12:00", "03-08T11:59"},
		"those of the last two days count":    {keep{"daily": 2}, "03-10T03:30, 03-09T03:30", "03-08T03:30"},
		"manual backups around an accident":   {keep{"daily": 1}, "03-10T11:00 manual, 03-10T10:00 manual", "03-01T10:00 manual"},
		"a manual one displaces no night":     {keep{"daily": 2}, "03-05T11:00 manual, 03-05T03:30, 03-04T03:30", "03-05T10:00 manual, 03-03T03:30"},
		"manual ones end like all others":     {keep{"daily": 2}, "03-05T03:30, 03-04T03:30", "03-03T11:00 manual, 03-03T03:30"},
		"the future neither ends nor counts":  {keep{"last": 1}, "12-25T03:30, 12-24T03:30, 03-05T03:30", "03-04T03:30"},
		"a rewritten copy is the same backup": {keep{"last": 2}, "03-05T03:30, 03-05T03:30 rewritten, 03-04T03:30", "03-03T03:30, 03-03T03:30 rewritten"},

		"other servers and owners": {keep{"last": 1}, "03-05T03:30 elsewhere, 03-04T03:30 wiki, 03-03T03:30, 01-01T03:30 elsewhere, 01-01T03:30 wiki", ""},
		"what only looks incomplete neither ends nor counts": {
			keep{"last": 1}, "03-05T03:30 incomplete, 03-04T03:30 unverified, 03-03T03:30, 01-01T03:30 incomplete, 01-02T03:30 unverified", "",
		},
		"what the agent has seen fail": {
			keep{"last": 9}, "03-10T03:30, 03-09T03:30 incomplete failed, 03-01T03:30", "03-05T03:30 incomplete failed, 03-04T03:30 failed",
		},
		"what the repository says has failed":                           {keep{"last": 9}, "03-05T03:30", "03-04T03:30 marked"},
		"the only one, although it has failed":                          {keep{"last": 1}, "03-05T03:30 failed", ""},
		"a failed one takes no place, and stays while it is the newest": {keep{"last": 1}, "03-05T03:30 failed, 03-04T03:30", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want := slices.DeleteFunc(strings.Split(c.end, ", "), func(text string) bool { return text == "" })
			all, failed := history(t, append(strings.Split(c.stay, ", "), want...))
			got := retention{keep: c.keep, owner: "shop", origin: "here", failedIDs: failed}.expiredIDs(all, now)
			if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
				t.Errorf("forgets %q, want %q", got, want)
			}
		})
	}
}

func TestKeepSparesTheLastBackupBeforeALoss(t *testing.T) {
	r := retention{keep: map[string]int{"daily": 1}, owner: "shop", origin: "first"}
	for nights, want := range map[string]string{"90 100 1 1": "[3 1]", "90 100 1 1a": "[3 2 1]"} {
		if got := fmt.Sprint(r.expiredIDs(nightsWith(nights), time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC))); got != want {
			t.Errorf("%s: %s are deleted, want %s", nights, got, want)
		}
	}
}

func TestWhatResticDoesToASnapshotIsNoSignOfFailure(t *testing.T) {
	t.Parallel()
	const ours, read = `"homelab-ops", "origin=here", "files=5"`, `"files_new": 1, "files_changed": 2, "files_unmodified": 2`
	for name, c := range map[string]struct{ host, tags, summary, want string }{
		"as it was saved":           {"shop", ours, read + `, "total_files_processed": 5`, "shop here complete"},
		"rewritten":                 {"shop", ours, read + `, "total_files_processed": 3`, "shop here complete"},
		"with a tag added":          {"shop", ours + `, "mine"`, read, "shop here complete"},
		"with another host":         {"archive", ours, read, "shop  complete"},
		"with its tags replaced":    {"shop", `"mine"`, read, "shop  unverified"},
		"without a summary":         {"shop", ours, "", "shop here unverified"},
		"a file was not read":       {"shop", ours, `"files_new": 4, "total_files_processed": 4`, "shop here incomplete"},
		"incomplete, and rewritten": {"shop", ours, `"files_new": 4, "total_files_processed": 2`, "shop here incomplete"},
		"of another program":        {"laptop", "", read, ""},
	} {
		all, _, err := parseSnapshots(fmt.Appendf(nil,
			`[{"hostname": %q, "paths": ["/backup/shop"], "tags": [%s], "summary": {%s}}]`, c.host, c.tags, c.summary))
		got := ""
		for _, s := range all {
			got += s.Owner + " " + s.Origin + " " + s.Outcome()
		}
		if err != nil || got != c.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, c.want)
		}
	}
}

func TestARepairedCopyComesFirstAndARewrittenOneLast(t *testing.T) {
	t.Parallel()
	const same = `"hostname": "shop", "paths": ["/backup/shop"], "time": "2027-03-10T03:30:00Z"`
	all, _, err := parseSnapshots(fmt.Appendf(nil,
		`[{%s, "short_id": "a", "tags": ["rewrite"]}, {%[1]s, "short_id": "b"}, {%[1]s, "short_id": "c", "tags": ["repaired"]}]`, same))
	if err != nil || len(all) != 3 || all[0].ID+all[1].ID+all[2].ID != "cba" {
		t.Errorf("got %v, %v", all, err)
	}
}
