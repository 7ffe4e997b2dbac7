package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal/waltest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
)

// story is a database with two agents and a repository. It implements Repository.
type story struct {
	*testing.T
	now      time.Time
	log      *waltest.Log
	restored string
	oldest   wal.LSN // the servers have the WAL from here on
	folder   string  // of the agent on the primary's node
	spare    string  // of the other agent

	catalog    Catalog
	files      map[string]map[string][]byte // by snapshot
	dataDirs   map[string]string            // by backup
	saves      int
	saveErr    error // is returned after the snapshot has been saved
	appendOnly bool

	past []era
}

// era is a log that the database had until some time.
type era struct {
	log        *waltest.Log
	until      time.Time
	isReturned bool // it has ended with a return, rather than with a failover
}

func newStory(t *testing.T) *story {
	start := time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC)
	return &story{
		T: t, now: start, log: waltest.New(), folder: t.TempDir() + "/a", spare: t.TempDir() + "/b",
		files: map[string]map[string][]byte{}, dataDirs: map[string]string{},
	}
}

func (s *story) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *story) List(context.Context) (Catalog, error) { return s.catalog, nil }

func (s *story) Save(_ context.Context, folder string, b Batch, count int, _ string) (string, error) {
	s.saves++
	id := fmt.Sprint("wal", s.saves)
	s.files[id] = map[string][]byte{}
	entries, err := os.ReadDir(folder)
	s.must(err)
	for _, entry := range entries {
		s.files[id][entry.Name()], err = os.ReadFile(filepath.Join(folder, entry.Name()))
		s.must(err)
	}
	s.catalog.Uploads = append(s.catalog.Uploads, Upload{Batch: b, Snapshot: id, Complete: len(entries) == count})
	return id, s.saveErr
}

func (s *story) Restore(_ context.Context, u Upload, folder string) error {
	s.must(os.MkdirAll(folder, 0o700))
	for name, content := range s.files[u.Snapshot] {
		s.must(os.WriteFile(filepath.Join(folder, name), content, 0o600))
	}
	return nil
}

func (s *story) Forget(_ context.Context, ids []string) error {
	if s.appendOnly {
		return errors.New("403 Forbidden")
	}
	s.catalog.Uploads = slices.DeleteFunc(slices.Clone(s.catalog.Uploads), func(u Upload) bool { return slices.Contains(ids, u.Snapshot) })
	return nil
}

func (s *story) pass(d time.Duration) { s.now = s.now.Add(d) }

func (s *story) write(bytes int) {
	s.pass(3 * time.Second)
	s.log.Insert(make([]byte, bytes))
	s.log.Commit(s.now)
	s.pass(3 * time.Second)
}

func (s *story) upload(force bool) (Progress, error) {
	s.pass(2 * time.Second)
	segments := s.log.Segments(max(s.oldest, s.log.Records[0].Start))
	primary := Primary{
		State: pgwal.State{
			Now: s.now, Position: s.log.End(), Timeline: s.log.History.At(s.log.End()), History: s.log.History.Text(),
			Checkpoint: s.log.Checkpoint, SegmentSize: waltest.SegmentSize,
		},
		Restored: s.restored,
		Read: func(_ context.Context, name string, offset, length int64, output io.WriterAt) error {
			if segments[name] == nil {
				return pgwal.ErrNoSegment
			}
			_, err := output.WriteAt(segments[name][offset:offset+length], 0)
			return err
		},
	}
	return Uploader{Repository: s, Folder: s.folder}.Upload(s.Context(), primary, force)
}

// turn is what an agent does once a minute.
func (s *story) turn() Progress {
	s.Helper()
	p, err := s.upload(false)
	s.must(err)
	if !p.NeedsBackupSince.IsZero() {
		s.backUp()
		p, err = s.upload(true)
		s.must(err)
	}
	if !p.NeedsBackupSince.IsZero() {
		s.Fatal("the WAL doesn't continue the backup that it has asked for")
	}
	return p
}

func (s *story) backUp() {
	s.pass(time.Second)
	id := fmt.Sprint("backup", len(s.dataDirs))
	s.dataDirs[id] = s.log.WriteDataDir(s)
	end, err := wal.EndOf(s.dataDirs[id])
	s.must(err)
	made := backup.Snapshot{ID: id, Time: s.now, Complete: true, Log: backup.Replayable{End: end, From: s.now.Add(time.Millisecond)}}
	s.catalog.Backups = slices.Insert(s.catalog.Backups, 0, made)
}

// continueAfter gives the database a log that ends after some records.
func (s *story) continueAfter(records int) {
	s.past = append(s.past, era{log: s.log, until: s.now})
	s.pass(5 * time.Second)
	s.log = s.log.Until(records)
	s.oldest = min(s.oldest, s.log.Records[records-1].Start)
}

// failOver promotes a standby that lacks some records, on the node of the other agent.
func (s *story) failOver(lacking int) {
	begin := s.log.History[len(s.log.History)-1].Begin // the standby has followed the present timeline
	first := slices.IndexFunc(s.log.Records, func(r wal.Record) bool { return r.Start >= begin })
	s.continueAfter(max(first+1, len(s.log.Records)-lacking))
	s.log.Promote()
	s.folder, s.spare = s.spare, s.folder
}

// returnAfter restores earlier data, which keeps its timeline.
func (s *story) returnAfter(records int) {
	s.continueAfter(records)
	s.restored = s.now.String()
	s.past[len(s.past)-1].isReturned = true
	s.log.AddCheckpoint()
}

func (s *story) loseLog() {
	s.write(3 * int(waltest.SegmentSize))
	s.log.AddCheckpoint()
	s.oldest = s.log.Checkpoint
}

// replay returns the WAL that PostgreSQL would replay on a backup to reach a moment, from the backup's last record on.
func (s *story) replay(base backup.Snapshot, moment time.Time) (records []wal.Record, _ error) {
	folder := s.TempDir()
	target, err := Fetch(s.Context(), s, base.Log, moment, s.dataDirs[base.ID], folder)
	if err != nil || target.Record == 0 {
		return nil, err
	}
	text, _ := os.ReadFile(filepath.Join(folder, wal.HistoryFile(target.Timeline))) // timeline 1 has none
	history, err := wal.ParseHistory(target.Timeline, string(text))
	s.must(err)

	size := waltest.SegmentSize
	segments := &wal.Segments{Size: size, Path: func(l wal.LSN) string { return filepath.Join(folder, history.FileName(size, l)) }}
	defer segments.Close()
	for record, err := range wal.Records(segments, size, base.Log.End.Start) {
		s.must(err)
		if records = append(records, record); record.Start == target.Record {
			return records[1:], nil
		}
	}
	return nil, errors.New("the archive ends before the target")
}

func commitsOf(records []wal.Record) (times []time.Time) {
	for _, record := range records {
		if !record.Committed.IsZero() {
			times = append(times, record.Committed)
		}
	}
	return times
}

// returnsTo fails unless a return gives the database the commits that it had at a moment.
func (s *story) returnsTo(moment time.Time) {
	s.Helper()
	base, err := backup.BaseFor(s.catalog.Reaches(), moment, s.now, "")
	s.must(err)
	replayed, err := s.replay(base, moment)
	s.must(err)

	// If a failover has dropped commits, a moment before it may have them or not.
	eras := append(slices.Clone(s.past), era{log: s.log, until: s.now})
	var want []time.Time
	for _, e := range eras[slices.IndexFunc(eras, func(e era) bool { return !e.until.Before(moment) }):] {
		want = commitsOf(slices.DeleteFunc(slices.Clone(e.log.Records), func(r wal.Record) bool {
			return r.Start <= base.Log.End.Start || r.Committed.After(moment)
		}))
		if slices.Equal(commitsOf(replayed), want) {
			return
		}
		if e.isReturned {
			break
		}
	}
	s.Fatalf("the return to %s replays the commits %v on %s, want %v", moment, commitsOf(replayed), base.ID, want)
}

func (s *story) periods() []backup.Period { return backup.Periods(s.catalog.Reaches()) }

func (s *story) hasPeriods(count int) {
	s.Helper()
	if got := s.periods(); len(got) != count {
		s.Fatalf("it has the periods %v, want %d", got, count)
	}
}

func (s *story) returnsToAllMoments() {
	s.Helper()
	for _, p := range s.periods() {
		step := max(p.Until.Sub(p.From)/12, 2*time.Second)
		for moment := p.From; moment.Before(p.Until); moment = moment.Add(step) {
			s.returnsTo(moment)
		}
		s.returnsTo(p.Until)
	}
}

func TestEachListedMomentHasExactlyItsCommits(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s, random := newStory(t), rand.New(rand.NewPCG(seed, 0))
			events := []func(){
				func() { s.write(100) }, func() { s.write(100) }, func() { s.write(random.IntN(5 * wal.PageSize)) },
				func() { s.turn() }, func() { s.turn() }, func() { s.turn() },
				s.backUp, s.loseLog,
				func() { s.log.Switch() }, func() { s.log.Crash() },
				func() { s.failOver(0) }, func() { s.failOver(random.IntN(4)) },
				func() { s.returnAfter(1 + random.IntN(len(s.log.Records))) },
				func() { s.must(os.RemoveAll(s.folder)) },
				func() { s.pass(time.Hour) },
				func() {
					s.saveErr = errors.New("killed")
					_, _ = s.upload(false)
					s.saveErr = nil
				},
			}
			for range 60 {
				events[random.IntN(len(events))]()
			}
			s.turn()
			s.write(100)
			written := s.now
			s.turn()

			s.returnsToAllMoments()
			s.returnsTo(written)
		})
	}
}

func TestWhatBeginsANewPeriod(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		event   func(s *story)
		periods int
	}{
		"a switchover": {func(s *story) { s.failOver(0) }, 1},
		"a switchover and its undoing": {func(s *story) {
			s.failOver(0)
			s.write(int(waltest.SegmentSize))
			s.oldest = s.turn().Last.Start // the first agent's state is outdated
			s.failOver(0)
		}, 1},
		"a failover that drops writes that were not uploaded": {func(s *story) { s.write(1); s.backUp(); s.failOver(2) }, 1},
		"a new agent":                           {func(s *story) { s.must(os.RemoveAll(s.folder)) }, 1},
		"a crash":                               {func(s *story) { s.log.Crash() }, 1},
		"a failover that drops uploaded writes": {func(s *story) { s.failOver(2) }, 2},
		"WAL that is gone":                      {(*story).loseLog, 2},
		"a return that discards only writes that were not uploaded": {func(s *story) { s.write(1); s.returnAfter(len(s.log.Records) - 2) }, 2},
		"a rollback after which it writes records of the same size": {func(s *story) {
			s.continueAfter(len(s.log.Records) - 3)
			s.write(100)
			s.log.AddCheckpoint()
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t)
			s.turn()
			s.write(100)
			s.log.AddCheckpoint()
			s.turn()

			c.event(s)
			s.write(100)
			s.turn()
			s.write(100)
			s.turn()
			s.hasPeriods(c.periods)
			s.returnsToAllMoments()
		})
	}
}

func TestIdleDatabaseUploadsNothing(t *testing.T) {
	t.Parallel()
	s := newStory(t)
	s.write(100)
	s.turn()
	saves := s.saves
	for range 5 {
		s.log.AddCheckpoint()
		s.pass(24 * time.Hour)
		s.backUp()
		s.must(os.RemoveAll(s.folder))
		if p := s.turn(); s.saves != saves || len(s.dataDirs) > 6 || s.now.Sub(p.Until) != backup.CommitDelay {
			t.Fatalf("it has made %d uploads and %d backups, and is up to date until %s", s.saves-saves, len(s.dataDirs), p.Until)
		}
	}

	t.Log("a long transaction")
	s.log.Insert(make([]byte, waltest.SegmentSize))
	s.turn()
	s.returnsTo(s.now.Add(-48 * time.Hour))
}

func TestRepositoryKeepsAWeekInFewSnapshots(t *testing.T) {
	t.Parallel()
	for _, appendOnly := range []bool{false, true} {
		s := newStory(t)
		s.appendOnly = appendOnly
		var p Progress
		for hour := range 10 * 24 {
			if hour%24 == 0 {
				s.backUp()
			}
			s.pass(time.Hour)
			s.write(10)
			p = s.turn()
		}

		s.hasPeriods(1)
		s.returnsTo(s.now.Add(-keptFor))
		isTidy := len(s.catalog.Uploads) <= 4 && s.now.Sub(s.periods()[0].From) <= keptFor+2*24*time.Hour
		if (appendOnly && p.Surplus < 200) || (!appendOnly && !isTidy) {
			t.Errorf("append-only: %t. It has %d snapshots, %d too many, and the period %v", appendOnly, len(s.catalog.Uploads), p.Surplus, s.periods())
		}
	}
}

func TestDamagedLogIsNeverTakenForItsEnd(t *testing.T) {
	t.Parallel()
	for cause, damage := range map[string]func(pieces map[string][]byte, names []string){
		"is damaged behind":  func(pieces map[string][]byte, names []string) { pieces[names[3]][len(pieces[names[3]])-1] ^= 1 },
		"lacks the WAL":      func(pieces map[string][]byte, names []string) { delete(pieces, names[2]) },
		"lacks the WAL from": func(pieces map[string][]byte, names []string) { delete(pieces, names[3]) },
		"not of the same histor": func(pieces map[string][]byte, names []string) {
			pieces[names[0]] = bytes.Repeat([]byte{1}, len(pieces[names[0]]))
		},
	} {
		s := newStory(t)
		s.write(100)
		s.turn()
		for range 3 {
			s.write(wal.PageSize)
			s.turn()
		}
		pieces := s.files[fmt.Sprint("wal", s.saves)]
		damage(pieces, slices.Sorted(maps.Keys(pieces)))

		if _, err := s.replay(s.catalog.Backups[0], time.Time{}); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %q", err, cause)
		}
	}
}

func TestRecordMayBeLargerThanAPiece(t *testing.T) {
	t.Parallel()
	l := waltest.New()
	l.Insert(make([]byte, 3*waltest.SegmentSize))
	l.Commit(time.Now())
	primary := Primary{State: pgwal.State{Position: l.End(), SegmentSize: waltest.SegmentSize}}
	primary.Read = func(_ context.Context, name string, offset, length int64, output io.WriterAt) error {
		_, err := output.WriteAt(l.Segments(0)[name][offset:offset+length], 0)
		return err
	}

	link := Link{Start: l.Checkpoint}
	for _, want := range []wal.Record{l.Records[0], l.Records[2]} {
		p, err := copyPiece(t.Context(), t.TempDir()+"/piece", primary, l.History, link, wal.PageSize)
		if link = p.last; err != nil || link.End != want.End || p.isAll != (want.End == l.End()) {
			t.Fatalf("got %+v (%v), want a piece up to %+v", p, err, want)
		}
	}
}
