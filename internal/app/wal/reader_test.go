package wal_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal/waltest"
)

var noon = time.Date(2027, 1, 5, 12, 0, 0, 123000, time.UTC)

// busyLog returns a log with all that changes how the next record is found.
func busyLog() *waltest.Log {
	l := waltest.New()
	for size := wal.PageSize - 260; size < wal.PageSize; size += 20 { // the following header is split at different places
		l.Insert(make([]byte, size))
		l.Commit(noon)
	}
	l.Insert(make([]byte, 2*waltest.SegmentSize))
	l.Switch()
	l.Commit(noon.Add(time.Second), 253, 1, 0) // by a subscription
	l.Crash()
	l.Commit(noon.Add(time.Minute), 253, 1, 0, 252, 1, 2, 3, 4)
	l.Add(1, 0x20, make([]byte, 10)) // an abort
	l.Promote()
	return l
}

func readAll(data []byte, start wal.LSN) (all []wal.Record, _ error) {
	for record, err := range wal.Records(bytes.NewReader(data), waltest.SegmentSize, start) {
		if err != nil {
			return all, err
		}
		all = append(all, record)
	}
	return all, nil
}

func TestRecordsAreReadFromAnyOfThemToAnyEnd(t *testing.T) {
	t.Parallel()
	l := busyLog()
	for n, record := range l.Records {
		if got, err := readAll(l.Data, record.Start); err != nil || !slices.Equal(got, l.Records[n:]) {
			t.Fatalf("from record %d: got %v (%v), want %v", n, got, err, l.Records[n:])
		}
		if got, err := readAll(l.Data[:record.End-1], l.Records[0].Start); err != nil || len(got) != n {
			t.Fatalf("up to record %d: got %d records (%v)", n, len(got), err)
		}
	}
}

func TestDamageEndsTheRecords(t *testing.T) {
	t.Parallel()
	l := busyLog()
	for n, record := range l.Records {
		damaged := bytes.Clone(l.Data)
		damaged[record.End-1] ^= 1
		if got, err := readAll(damaged, l.Records[0].Start); !errors.Is(err, wal.ErrInvalid) || len(got) != n {
			t.Errorf("with damage in record %d: got %d records (%v)", n, len(got), err)
		}
	}
}

func TestEndOfASnapshotIsItsLastRecord(t *testing.T) {
	t.Parallel()
	l := busyLog()
	l.Checkpoint = l.Records[0].Start // a promotion writes its checkpoint later
	l.Switch()
	dataDir := l.WriteDataDir(t)

	// The next segment is a reused one, and the last segment also exists on the former timeline.
	first := l.Data[waltest.SegmentSize : 2*waltest.SegmentSize]
	for _, name := range []string{waltest.SegmentSize.FileName(2, l.End()), waltest.SegmentSize.FileName(1, l.End()-1)} {
		if err := os.WriteFile(filepath.Join(dataDir, "pg_wal", name), first, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	last := l.Records[len(l.Records)-1]
	if got, err := wal.EndOf(dataDir); err != nil || got != (wal.Position{Timeline: 2, Start: last.Start, End: last.End}) {
		t.Errorf("got %+v (%v), want %+v", got, err, last)
	}
}

func TestSegmentsAreNamedByTheirLastTimeline(t *testing.T) {
	t.Parallel()
	history, err := wal.ParseHistory(0x1A, "1\t0/54C2A98\tno recovery target specified\n\n# a comment\n7\t2/FF000000\tafter LSN 2/FEFFFFA0\n")
	if err != nil {
		t.Fatal(err)
	}
	for at, want := range map[wal.LSN]string{
		0x4FFFFFF: "000000010000000000000004", 0x5000000: "000000070000000000000005",
		0x2FEFFFFFF: "0000000700000002000000FE", 0x2FF000000: "0000001A00000002000000FF",
	} {
		if got := history.FileName(16<<20, at); got != want {
			t.Errorf("%s is in %s, want %s", at, got, want)
		}
	}
	if got := history.Until(0x2FEFFFFFF).Text(); got != "1\t0/54C2A98\n" {
		t.Errorf("the history of timeline 7 is %q", got)
	}
}
