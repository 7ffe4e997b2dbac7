package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/pgwal"
)

// This file copies one piece of WAL from the servers into a file, and checks it. The file has the raw bytes from the start of the page of its first record
// to the end of its last record.

// Primary is the source of the WAL.
type Primary struct {
	pgwal.State
	Restored string // the restore point to which the App has returned; empty if there was no return, or an update since
	// Read copies pages of a segment from the primary, or from another member if the primary no longer has it. It returns pgwal.ErrNoSegment if no member
	// has the segment.
	Read func(ctx context.Context, segment string, offset, length int64, output io.WriterAt) error
}

// errBroken means that the servers' WAL doesn't continue the last piece.
var errBroken = errors.New("the WAL doesn't continue the last upload")

// piece describes the content of a piece's file.
type piece struct {
	last           Link
	hasTransaction bool      // a transaction has ended after the piece's first record
	lastCommit     time.Time // zero if there is none
	isAll          bool      // the piece has all of the primary's WAL
}

// pieceName returns the name of the piece whose first record begins at start. The names sort in the order of the pieces.
func pieceName(start wal.LSN) string { return fmt.Sprintf("%016X", uint64(start)) }

// pieceFile gives access by LSN to the file of a piece.
type pieceFile struct {
	*os.File
	start wal.LSN // of the file's first byte
}

func (f pieceFile) ReadAt(buffer []byte, at int64) (int, error) {
	return f.File.ReadAt(buffer, at-int64(f.start))
}

// sum returns the checksum for the Link of a record.
func (f pieceFile) sum(start, end wal.LSN) (uint32, error) {
	hash := crc32.NewIEEE()
	_, err := io.Copy(hash, io.NewSectionReader(f, int64(start.Page()), int64(end-start.Page())))
	return hash.Sum32(), err
}

// maxRecord is the size of the largest record that PostgreSQL writes, with the headers of its pages.
const maxRecord = 1100 << 20

// copyPiece writes the WAL that follows the record first into a file. It adds about maxBytes at most, unless a single record is larger.
func copyPiece(ctx context.Context, name string, primary Primary, history wal.History, first Link, maxBytes wal.LSN) (piece, error) {
	if primary.Position < max(first.Start, first.End) {
		return piece{}, errBroken
	}
	created, err := os.Create(name)
	if err != nil {
		return piece{}, err
	}
	file := pieceFile{created, first.Start.Page()}
	defer func() { _ = file.Close() }() // restic reads the file through the same cache

	for _, limit := range []wal.LSN{maxBytes, maxRecord} {
		wanted := min(primary.Position, max(first.Start, first.End)+limit)
		end, err := file.fill(ctx, primary, history, wanted)
		if err != nil {
			return piece{}, err
		}
		p, isIntact, err := file.scan(primary.SegmentSize, first)
		if err != nil {
			return piece{}, err
		}

		p.isAll = isIntact && end == primary.Position
		if p.isAll || p.last != first {
			return p, file.Truncate(int64(p.last.End - file.start))
		}
		if !isIntact || end < wanted {
			break
		}
	}
	return piece{}, errBroken
}

// fill copies the WAL up to wanted into the file, and returns where the file ends. That is earlier if a segment is gone.
func (f pieceFile) fill(ctx context.Context, primary Primary, history wal.History, wanted wal.LSN) (end wal.LSN, err error) {
	size := primary.SegmentSize
	for end = f.start; end < wanted; end = min(wanted, size.End(end)) {
		pagesEnd := (min(wanted, size.End(end)) + wal.PageSize - 1).Page()
		output := io.NewOffsetWriter(f, int64(end-f.start))
		err := primary.Read(ctx, history.FileName(size, end), int64(end-size.Start(end)), int64(pagesEnd-end), output)
		if errors.Is(err, pgwal.ErrNoSegment) {
			break
		}
		if err != nil {
			return 0, err
		}
	}
	return end, f.Truncate(int64(end - f.start))
}

// scan checks that the file begins with the record first, and reads the records behind it. isIntact is false if it has ended at an invalid record.
func (f pieceFile) scan(size wal.SegmentSize, first Link) (p piece, isIntact bool, err error) {
	if sum, err := f.sum(first.Start, max(first.End, first.Start)); first.End != 0 && (err != nil || sum != first.Sum) {
		return p, false, cmp.Or(err, errBroken)
	}

	isIntact = true
	for record, err := range wal.Records(f, size, first.Start) {
		if errors.Is(err, wal.ErrInvalid) {
			isIntact = false
			break
		}
		if err != nil {
			return p, false, err
		}
		p.last = Link{Start: record.Start, End: record.End}
		p.hasTransaction = p.hasTransaction || (record.EndsTransaction && record.Start != first.Start)
		if !record.Committed.IsZero() {
			p.lastCommit = record.Committed
		}
	}
	if p.last.End == 0 {
		return p, false, errBroken
	}
	p.last.Sum, err = f.sum(p.last.Start, p.last.End)
	return p, isIntact, err
}
