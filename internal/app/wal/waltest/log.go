// Package waltest writes a write-ahead log in PostgreSQL's format, for tests. Its records have no meaning, apart from the time of a commit.
package waltest

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
)

// SegmentSize is small, so that a short log has many segments.
const SegmentSize wal.SegmentSize = 4 * wal.PageSize

var order = binary.LittleEndian

// Log is the WAL of one server.
type Log struct {
	Data       []byte // from LSN 0 on, up to the end of the last record
	History    wal.History
	Records    []wal.Record
	Checkpoint wal.LSN

	switches []wal.Record
}

// New returns a log with one checkpoint. As in PostgreSQL, the first segment is unused.
func New() *Log {
	l := &Log{Data: make([]byte, SegmentSize), History: wal.History{{ID: 1}}}
	l.AddCheckpoint()
	return l
}

// End returns the LSN behind the log.
func (l *Log) End() wal.LSN { return wal.LSN(len(l.Data)) }

// Until returns a copy of the log with only its first records.
func (l *Log) Until(records int) *Log {
	last := l.Records[records-1]
	end := last.End
	if slices.Contains(l.switches, last) {
		end = SegmentSize.End(end - 1)
	}
	return &Log{
		Data: bytes.Clone(l.Data[:end]), History: slices.Clone(l.History.Until(last.Start)), Records: slices.Clone(l.Records[:records]),
		Checkpoint: l.Records[0].Start, switches: slices.Clone(l.switches),
	}
}

// Promote begins a new timeline.
func (l *Log) Promote() {
	l.pad(8)
	l.History = append(l.History, wal.Timeline{ID: l.History[len(l.History)-1].ID + 1, Begin: l.End()})
	l.AddCheckpoint()
}

// AddCheckpoint adds a checkpoint.
func (l *Log) AddCheckpoint() { l.Checkpoint = l.Add(0, 0x10, make([]byte, 88)).Start }

// Insert adds a record with the given data.
func (l *Log) Insert(data []byte) { l.Add(10, 0, data) }

// Commit adds a commit. headers are those before the header of the main data.
func (l *Log) Commit(at time.Time, headers ...byte) {
	micros := at.Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Microseconds()
	l.Add(1, 0x80, order.AppendUint64(append(headers, 255, 8), uint64(micros)))
	l.Records[len(l.Records)-1].Committed = at
}

// Switch ends the segment early.
func (l *Log) Switch() {
	l.switches = append(l.switches, l.Add(0, 0x40, nil))
	l.pad(int(SegmentSize))
}

// Crash adds a record of which only the first page reaches the disk, and marks the next page as PostgreSQL's recovery does.
func (l *Log) Crash() {
	start := l.Add(10, 0, make([]byte, wal.PageSize)).Start
	l.Records = l.Records[:len(l.Records)-1]
	l.Data = l.Data[:start.Page()+wal.PageSize]
	l.addPageHeader(0x8)
	l.Add(0, 0xD0, make([]byte, 16))
}

// Add adds a record of a resource manager.
func (l *Log) Add(manager, info byte, data []byte) wal.Record {
	l.pad(8)
	if l.End() == l.End().Page() {
		l.addPageHeader(0)
	}
	record := wal.Record{Start: l.End(), EndsTransaction: manager == 1}

	var previous wal.LSN
	if len(l.Records) > 0 {
		previous = l.Records[len(l.Records)-1].Start
	}
	header := order.AppendUint64(order.AppendUint64(nil, uint64(24+len(data))), uint64(previous)) // the transaction's ID is 0
	header = append(header, info, manager, 0, 0)
	header = order.AppendUint32(header, crc32.Checksum(slices.Concat(data, header), crc32.MakeTable(crc32.Castagnoli)))
	for _, b := range slices.Concat(header, data) {
		if l.End() == l.End().Page() {
			l.addPageHeader(0x1)
		}
		l.Data = append(l.Data, b)
	}

	record.End = l.End()
	l.Records = append(l.Records, record)
	return record
}

func (l *Log) pad(multiple int) {
	l.Data = append(l.Data, make([]byte, (multiple-len(l.Data)%multiple)%multiple)...)
}

func (l *Log) addPageHeader(flags uint16) {
	header := make([]byte, 24)
	if l.End() == SegmentSize.Start(l.End()) {
		header = make([]byte, 40)
	}
	order.PutUint16(header[2:], flags)
	order.PutUint64(header[8:], uint64(l.End()))
	l.Data = append(l.Data, header...)
}

// Segments returns the files of the log from the segment with an LSN on, by name.
func (l *Log) Segments(from wal.LSN) map[string][]byte {
	files := map[string][]byte{}
	for at := SegmentSize.Start(from); at < l.End(); at = SegmentSize.End(at) {
		content := make([]byte, SegmentSize)
		copy(content, l.Data[at:])
		files[l.History.FileName(SegmentSize, at)] = content
	}
	return files
}

// WriteDataDir writes the files that a snapshot of the server would have, and returns their folder.
func (l *Log) WriteDataDir(t testing.TB) string {
	t.Helper()
	dataDir := t.TempDir()
	files := map[string][]byte{"global/pg_control": order.AppendUint64(make([]byte, 32), uint64(l.Checkpoint))}
	for name, content := range l.Segments(l.Checkpoint) {
		files["pg_wal/"+name] = content
	}
	for name, content := range files {
		name = filepath.Join(dataDir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dataDir
}
