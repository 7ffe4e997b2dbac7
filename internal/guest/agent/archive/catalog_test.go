package archive

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func day(n int) time.Time { return time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC) }

// catalogOf reads a catalog from words. In each, an LSN is also the start of a record.
//
//	b<a:10-20@5    the batch b follows a, has the LSNs 10 to 20, and reaches day 5. The first batch of a history follows "-".
//	base:12@3      a backup that ends at LSN 12, from day 3
//
// A word may end with marks: "!" for incomplete, "^" for timeline 2, and "+" for a history that has begun on day 5.
func catalogOf(t *testing.T, words string) (c Catalog) {
	t.Helper()
	numbers := map[string]int{}
	for word := range strings.FieldsSeq(words) {
		timeline, isComplete := uint32(1+strings.Count(word, "^")), !strings.Contains(word, "!")
		fields := strings.NewReplacer("<", " ", ":", " ", "@", " ", "!", "", "^", "", "+", "").Replace(word)
		var until int

		if strings.HasPrefix(word, "base") {
			s := backup.Snapshot{Complete: isComplete}
			if _, err := fmt.Sscanf(fields, "base %d %d", &s.Log.End.Start, &until); err != nil {
				t.Fatal(word, err)
			}
			s.Time, s.Log.From = day(until), day(until)
			s.Log.End.Timeline = timeline
			c.Backups = append(c.Backups, s)
			continue
		}

		u := Upload{Snapshot: word, Complete: isComplete}
		if _, err := fmt.Sscanf(fields, "%s %s %d-%d %d", &u.ID, &u.After, &u.From, &u.Last.Start, &until); err != nil {
			t.Fatal(word, err)
		}
		u.Number = numbers[u.After] + 1
		numbers[u.ID] = u.Number
		u.Last.End, u.Until = u.Last.Start+1, day(until)
		u.Timelines = wal.History{{ID: timeline}}
		if strings.Contains(word, "+") {
			u.Began = day(5)
		}
		c.Uploads = append(c.Uploads, u)
	}
	return c
}

func TestWhichBatchesLeadToAMoment(t *testing.T) {
	t.Parallel()
	const newest = 0
	for _, c := range []struct {
		catalog string
		day     int
		want    string
	}{
		{"base:12@2 a<-:10-20@3 b<a:20-30@5 c<b:30-40@7", 3, "a"},
		{"base:12@2 a<-:10-20@3 b<a:20-30@5 c<b:30-40@7", 4, "a b"},
		{"base:12@2 a<-:10-20@3 b<a:20-30@5 c<b:30-40@7", newest, "a b c"},
		{"base:12@2 a<-:10-20@3 b<a:20-30@5 c<b:30-40@7", 8, ""},
		{"base:25@4 a<-:10-20@3 b<a:20-30@5 c<b:30-40@7", newest, "b c"},
		{"base:20@2 a<-:10-20@3 b<a:20-30@5", newest, "b"},
		{"base:5@2 a<-:10-20@3", newest, ""},                             // the WAL begins later
		{"base:25@2 a<-:10-20@3", newest, ""},                            // the WAL ends earlier
		{"base:12@2 a<-:10-20@3 c<b:30-40@7", newest, "a"},               // a batch is missing
		{"base:12@2 a<-:10-20@3 b<a:20-30@5! c<b:30-40@7", newest, "a"},  // or incomplete
		{"base:12@2 a<-:10-20@3 x<-:15-40@7+", newest, "a"},              // another history
		{"base:17@2 a<-:10-20@3 x<-:15-40@7+", newest, "a"},              // that has the backup's LSN
		{"base:17@6 a<-:10-20@3", newest, ""},                            // the backup is of a later history
		{"base:17@2 a<-:10-20@3 b<a:15-30@5^", newest, "a"},              // a failover has dropped the end of the backup
		{"base:12@2 a<-:10-20@3 b<a:15-30@5^", newest, "a b"},            // or only later WAL
		{"base:12@2 a<-:10-20@3 b<a:20-30@5 c<a:20-35@6", newest, "a c"}, // two agents have continued a
	} {
		catalog, moment := catalogOf(t, c.catalog), time.Time{}
		if c.day != newest {
			moment = day(c.day)
		}
		var got []string
		for _, u := range pathTo(catalog.batches(), catalog.Backups[0].Log, moment) {
			got = append(got, u.ID)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestWhenTheLogNeedsABackup(t *testing.T) {
	t.Parallel()
	for words, want := range map[string]bool{ // whether the last batch has one
		"a<-:10-20@3":                        false,
		"base:12@2 a<-:10-20@3":              true,
		"base:12@2! a<-:10-20@3":             false,
		"base:5@2 a<-:10-20@3":               false,
		"base:25@4 a<-:10-20@3":              true,
		"base:25@4^ a<-:10-20@3":             false,
		"base:25@4 a<-:10-20@7+":             false,
		"base:12@2 a<-:10-20@3 x<-:30-40@7":  false,
		"base:12@2 a<-:10-20@3 b<a:20-20@3!": true, // it has no upload yet
		"base:12@2 a<-:10-20@3 x<-:20-20@3!": false,
		"base:17@2 a<-:10-20@3 b<a:15-30@5^": false,
	} {
		c := catalogOf(t, words)
		if got := c.hasBackupFor(c.Uploads[len(c.Uploads)-1].Batch, 1); got != want {
			t.Errorf("%s: got %t", words, got)
		}
	}
}

func TestWhichUploadsAreDeleted(t *testing.T) {
	t.Parallel()
	const batches = " a<-:10-20@3 b<a:20-30@8 c<b:30-40@15 d<c:40-50@19"
	for words, want := range map[string]string{ // on day 20
		"base:12@2":                      "",
		"base:12@2" + batches:            "",
		"base:12@2 base:45@16" + batches: "",
		"base:12@2 base:25@7" + batches:  "a<-:10-20@3",
		"base:12@2 base:25@7!" + batches: "",
		"base:12@2 base:5@7" + batches:   "",
		"base:45@16" + batches:           "a<-:10-20@3 b<a:20-30@8 c<b:30-40@15",
		batches:                          "a<-:10-20@3 b<a:20-30@8",
		"a<-:10-20@3 b<a:20-30@8":        "a<-:10-20@3",

		"base:12@17 a<-:10-15@18 a<-:10-20@19 a<-:10-20@20": "a<-:10-15@18 a<-:10-20@19",
		"base:12@17 a<-:10-15@18 a<-:10-20@19!":             "a<-:10-20@19!",
	} {
		if got := catalogOf(t, words).Needless(day(20)); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: got %v, want %s", words, got, want)
		}
	}
}
