package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// This file reads the WAL in the files of a database that is not running, such as a snapshot of a server's volume.

// Position identifies the last record in the files of a database. Its JSON names are stored, and must not change.
type Position struct {
	Timeline uint32 `json:"timeline"`
	Start    LSN    `json:"start"`
	End      LSN    `json:"end"`
}

// Segments gives access by LSN to a folder of segments. It implements io.ReaderAt for reads within one segment.
type Segments struct {
	Size SegmentSize
	Path func(l LSN) string // of the file that contains l

	open *os.File
}

// ReadAt implements io.ReaderAt. A missing segment counts as the end.
func (s *Segments) ReadAt(buffer []byte, at int64) (int, error) {
	if name := s.Path(LSN(at)); s.open == nil || s.open.Name() != name {
		s.Close()
		file, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			return 0, io.EOF
		}
		if err != nil {
			return 0, err
		}
		s.open = file
	}
	return s.open.ReadAt(buffer, at%int64(s.Size))
}

// Close closes the segment that was read last.
func (s *Segments) Close() {
	if s.open != nil {
		_ = s.open.Close() // it was only read
		s.open = nil
	}
}

var segmentName = regexp.MustCompile(`^[0-9A-F]{24}$`)

// checkpointOffset is the place of the latest checkpoint's LSN in the file pg_control.
const checkpointOffset = 32

// EndOf returns the last record that a crash recovery would replay in the data directory of a primary.
func EndOf(dataDir string) (Position, error) {
	control, err := os.ReadFile(filepath.Join(dataDir, "global/pg_control"))
	if err != nil || len(control) < checkpointOffset+8 {
		return Position{}, errors.Join(errors.New("could not read pg_control"), err)
	}
	segments, timelineAt, err := SegmentsOf(dataDir)
	if err != nil {
		return Position{}, err
	}
	defer segments.Close()

	var end Position
	checkpoint := LSN(order.Uint64(control[checkpointOffset:]))
	for record, err := range Records(segments, segments.Size, checkpoint) {
		switch {
		case err == nil:
			end = Position{Timeline: timelineAt(record.Start), Start: record.Start, End: record.End}
		case !errors.Is(err, ErrInvalid):
			return Position{}, err
		}
	}
	if end == (Position{}) {
		return end, fmt.Errorf("the WAL lacks the checkpoint at %s", checkpoint)
	}
	return end, nil
}

// SegmentsOf opens the WAL in a data directory. Of the files for one segment, it takes the one with the latest timeline, which timelineAt returns.
func SegmentsOf(dataDir string) (_ *Segments, timelineAt func(LSN) uint32, _ error) {
	folder := filepath.Join(dataDir, "pg_wal")
	entries, err := os.ReadDir(folder) // sorted by name, and so by timeline
	if err != nil {
		return nil, nil, err
	}

	const timelineDigits = 8
	segments := &Segments{}
	timelines := map[string]uint32{} // by the rest of the name
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && segmentName.MatchString(entry.Name()) {
			id, _ := strconv.ParseUint(entry.Name()[:timelineDigits], 16, 32)
			timelines[entry.Name()[timelineDigits:]] = uint32(id)
			segments.Size = max(segments.Size, SegmentSize(info.Size()))
		}
	}
	if segments.Size == 0 {
		return nil, nil, fmt.Errorf("%s has no segments", folder)
	}

	timelineAt = func(l LSN) uint32 { return timelines[segments.Size.FileName(0, l)[timelineDigits:]] }
	segments.Path = func(l LSN) string { return filepath.Join(folder, segments.Size.FileName(timelineAt(l), l)) }
	return segments, timelineAt, nil
}
