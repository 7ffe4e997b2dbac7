package wal

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"time"
)

// This file follows src/include/access/xlog_internal.h, xlogrecord.h and xact.h of PostgreSQL, for little-endian machines.

const (
	shortPageHeader = 24
	longPageHeader  = 40 // on the first page of a segment
	recordHeader    = 24
	checksumOffset  = 20 // in the header of a record
	alignment       = 8

	// Flags of a page.
	continuesRecord = 0x1
	abortsRecord    = 0x8 // a crash has cut off the record that should continue on this page

	// Resource managers, and the kinds of their records.
	logManager         = 0
	switchSegment      = 0x40
	transactionManager = 1
	commit             = 0x00
	commitPrepared     = 0x30

	// A record has a list of small headers, each of which begins with an ID. The header of the main data is the last one.
	shortDataID = 255
	longDataID  = 254
	originID    = 253
	topLevelID  = 252
)

var (
	order      = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	epoch      = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
)

// ErrInvalid means that the WAL doesn't continue with a valid record. That is how the WAL normally ends, because segments are reused without being
// cleared.
var ErrInvalid = errors.New("the WAL has no valid record there")

var errAborted = errors.New("the record was cut off by a crash")

// Record describes one record of the WAL.
type Record struct {
	Start, End      LSN
	EndsTransaction bool      // it commits, prepares or aborts a transaction
	Committed       time.Time // by the server's clock; zero unless the record is a commit
}

// Records returns the records of a WAL, beginning with the one at start. source is addressed by LSN. The sequence ends without an error where source
// ends, and with ErrInvalid where it has something else than the next record.
func Records(source io.ReaderAt, size SegmentSize, start LSN) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		r := reader{source: source, size: size, at: start}
		for {
			record, err := r.next()
			if errors.Is(err, errAborted) {
				continue
			}
			if errors.Is(err, io.EOF) || !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// reader reads records across the boundaries of pages.
type reader struct {
	source   io.ReaderAt
	size     SegmentSize
	at       LSN // of the next byte
	previous LSN // the start of the last record; 0 before the first

	buffer    [PageSize]byte
	page      []byte // the part of buffer that the source has filled
	pageStart LSN
}

func (r *reader) next() (Record, error) {
	if err := r.enterPage(); err != nil {
		return Record{}, err
	}
	record := Record{Start: r.at}

	// The checksum covers the data, and then the header up to the checksum itself.
	header := make([]byte, 0, recordHeader)
	if err := r.read(recordHeader, func(part []byte) { header = append(header, part...) }); err != nil {
		return Record{}, err
	}
	length, follows := order.Uint32(header), LSN(order.Uint64(header[8:]))
	if length < recordHeader || (r.previous != 0 && follows != r.previous) {
		return Record{}, ErrInvalid
	}
	var (
		sum  uint32
		head = make([]byte, 0, 32) // enough of the data for the time of a commit
	)
	err := r.read(int(length-recordHeader), func(part []byte) {
		sum = crc32.Update(sum, castagnoli, part)
		head = append(head, part[:min(len(part), cap(head)-len(head))]...)
	})
	if err != nil {
		return Record{}, err
	}
	if crc32.Update(sum, castagnoli, header[:checksumOffset]) != order.Uint32(header[checksumOffset:]) {
		return Record{}, ErrInvalid
	}

	record.End = r.at
	r.previous = record.Start
	r.at += -r.at % alignment
	switch info, manager := header[16], header[17]; {
	case manager == logManager && info&0xF0 == switchSegment: // the rest of the segment is unused
		r.at = r.size.End(r.at - 1)
	case manager == transactionManager:
		record.EndsTransaction = true
		if kind := info & 0x70; kind == commit || kind == commitPrepared {
			record.Committed = commitTime(head[:cap(head)])
		}
	}
	return record, nil
}

// commitTime returns the time in the data of a commit record, which is the first field of its main data.
func commitTime(data []byte) time.Time {
	for _, header := range [][2]byte{{originID, 3}, {topLevelID, 5}, {shortDataID, 2}, {longDataID, 5}} { // ID and size
		if data[0] == header[0] {
			data = data[header[1]:]
			if header[0] >= longDataID {
				break
			}
		}
	}
	return epoch.Add(time.Duration(order.Uint64(data)) * time.Microsecond)
}

// read passes the next count bytes of the current record to take, in parts.
func (r *reader) read(count int, take func(part []byte)) error {
	for count > 0 {
		if r.at == r.at.Page() {
			if err := r.enterPage(); err != nil {
				return err
			}
			switch flags := order.Uint16(r.page[2:]); {
			case flags&abortsRecord != 0:
				return errAborted
			case flags&continuesRecord == 0:
				return ErrInvalid
			}
		}
		part := r.page[min(int(r.at-r.pageStart), len(r.page)):]
		if len(part) == 0 {
			return io.EOF
		}
		part = part[:min(len(part), count)]
		take(part)
		count -= len(part)
		r.at += LSN(len(part))
	}
	return nil
}

// enterPage loads the page that contains r.at. If r.at is the start of the page, it moves behind the page's header.
func (r *reader) enterPage() error {
	if r.page != nil && r.pageStart == r.at.Page() {
		return nil
	}
	r.pageStart = r.at.Page()
	count, err := r.source.ReadAt(r.buffer[:], int64(r.pageStart))
	r.page = r.buffer[:count]
	if count < shortPageHeader || (err != nil && !errors.Is(err, io.EOF)) {
		return err
	}
	if address := LSN(order.Uint64(r.page[8:])); address != r.pageStart { // the segment still has its earlier content
		return ErrInvalid
	}

	header := LSN(shortPageHeader)
	if r.pageStart == r.size.Start(r.pageStart) {
		header = longPageHeader
	}
	r.at = max(r.at, r.pageStart+header)
	return nil
}
