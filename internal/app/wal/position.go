// Package wal reads PostgreSQL's write-ahead log (WAL), as far as a return to a moment needs it: where each record ends, whether it is intact, and
// when a transaction was committed. These parts of the format have not changed since PostgreSQL 9.5.
//
// The WAL is one stream of bytes, which is divided into pages and stored in files of equal size, called segments. A log sequence number (LSN) is an
// offset in that stream. Each promotion of a standby starts a new timeline, which continues the stream at some LSN.
package wal

import (
	"fmt"
	"slices"
	"strings"
)

// PageSize is the size of a page of the WAL. It can be changed only by compiling PostgreSQL.
const PageSize = 8192

// LSN is an offset in the WAL.
type LSN uint64

// String returns the LSN as PostgreSQL writes it.
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint64(l)>>32, uint32(l)) }

// Page returns the start of the page that contains l.
func (l LSN) Page() LSN { return l - l%PageSize }

// SegmentSize is the size of a database's segments, in bytes.
type SegmentSize uint64

// Start returns the start of the segment that contains l.
func (s SegmentSize) Start(l LSN) LSN { return l - l%LSN(s) }

// End returns the end of the segment that contains l.
func (s SegmentSize) End(l LSN) LSN { return s.Start(l) + LSN(s) }

// FileName returns the name of the segment that contains l, on a timeline.
func (s SegmentSize) FileName(timeline uint32, l LSN) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, uint64(l)>>32, uint64(uint32(l))/uint64(s))
}

// Timeline is one entry of a History. Its JSON names are stored, and must not change.
type Timeline struct {
	ID    uint32 `json:"id"`
	Begin LSN    `json:"begin"`
}

// History lists the timelines that have led to the present one, oldest first. It is never empty.
type History []Timeline

// HistoryFile returns the name of the file with the history of a timeline. Timeline 1 has no such file.
func HistoryFile(timeline uint32) string { return fmt.Sprintf("%08X.history", timeline) }

// ParseHistory parses the history file of a timeline. Each line of that file names an earlier timeline, and the LSN at which that timeline ended.
func ParseHistory(timeline uint32, text string) (History, error) {
	var (
		history History
		begin   LSN
	)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		var id, high, low uint32
		if _, err := fmt.Sscanf(line, "%d %X/%X", &id, &high, &low); err != nil {
			return nil, fmt.Errorf("%s has the invalid line %q", HistoryFile(timeline), line)
		}
		history = append(history, Timeline{ID: id, Begin: begin})
		begin = LSN(high)<<32 | LSN(low)
	}
	return append(history, Timeline{ID: timeline, Begin: begin}), nil
}

// Text returns the content of the history file of the last timeline.
func (h History) Text() string {
	var text strings.Builder
	for n, next := range h[1:] {
		fmt.Fprintf(&text, "%d\t%s\n", h[n].ID, next.Begin)
	}
	return text.String()
}

// indexAt returns the index of the timeline that has written the byte at l.
func (h History) indexAt(l LSN) int {
	for n, timeline := range slices.Backward(h) {
		if timeline.Begin <= l {
			return n
		}
	}
	return 0
}

// At returns the ID of the timeline that has written the byte at l.
func (h History) At(l LSN) uint32 { return h[h.indexAt(l)].ID }

// From returns the part of the history that is needed for the WAL from l on.
func (h History) From(l LSN) History { return h[h.indexAt(l):] }

// Until returns the part of the history that is needed for the WAL up to l.
func (h History) Until(l LSN) History { return h[:h.indexAt(l)+1] }

// FileName returns the name of the segment that contains l. A segment in which a timeline begins exists under both timelines, and only the later file is
// complete.
func (h History) FileName(size SegmentSize, l LSN) string {
	return size.FileName(h.At(size.End(l)-1), l)
}
