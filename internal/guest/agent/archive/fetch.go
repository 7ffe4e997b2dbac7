package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file turns the pieces that follow a backup into segments that PostgreSQL can replay, and finds the record at which it has to stop. It checks
// each byte on the way, because PostgreSQL would take damaged WAL for its end.

// Fetch downloads the WAL that leads from a backup to a moment into the folder target. The zero moment stands for the newest WAL. dataDir is the
// restored data directory of the backup, which Fetch only reads.
func Fetch(ctx context.Context, r Repository, base backup.Replayable, moment time.Time, dataDir, target string) (backup.ReplayTarget, error) {
	catalog, err := r.List(ctx)
	if err != nil {
		return backup.ReplayTarget{}, err
	}
	path := pathTo(catalog.batches(), base, moment)
	if path == nil || (!moment.IsZero() && moment.Before(base.From)) {
		return backup.ReplayTarget{}, errors.New("the repository no longer has the WAL from the backup up to that moment")
	}

	// The newest batch comes first, because the agents delete its snapshot some time after its next upload.
	downloads := filepath.Join(target, "batches")
	for _, u := range slices.Backward(path) {
		if err := r.Restore(ctx, u, filepath.Join(downloads, u.ID)); err != nil {
			return backup.ReplayTarget{}, fmt.Errorf("could not download the WAL up to %s: %w", app.MomentText(u.Until.Truncate(time.Second)), err)
		}
	}

	s, err := newStream(dataDir, base.End, target)
	if err != nil {
		return backup.ReplayTarget{}, err
	}
	defer s.Close()
	if err := s.addBatches(path, downloads); err != nil {
		return backup.ReplayTarget{}, err
	}

	last := path[len(path)-1]
	stop, err := s.lastRecord(base.End.Start, last.Last, moment)
	if err != nil || stop.Start == base.End.Start {
		return backup.ReplayTarget{}, err
	}
	text, err := os.ReadFile(filepath.Join(downloads, last.ID, historyFile))
	if err != nil {
		return backup.ReplayTarget{}, err
	}
	history, err := wal.ParseHistory(last.Timelines[len(last.Timelines)-1].ID, string(text))
	if err != nil {
		return backup.ReplayTarget{}, err
	}
	return backup.ReplayTarget{Timeline: history.At(stop.Start), Record: stop.Start}, s.publish(history.Until(stop.Start), stop.End)
}

// stream is the WAL from the start of a backup's last segment on. Its files get their real names only at the end, when their timelines are known.
type stream struct {
	wal.Segments
	folder     string
	start, end wal.LSN
}

// newStream returns a stream that ends with the last record of a restored backup.
func newStream(dataDir string, last wal.Position, folder string) (*stream, error) {
	own, _, err := wal.SegmentsOf(dataDir)
	if err != nil {
		return nil, err
	}
	defer own.Close()

	s := &stream{folder: folder, start: own.Size.Start(last.Start)}
	s.end = s.start
	s.Size = own.Size
	s.Path = func(l wal.LSN) string { return filepath.Join(folder, pieceName(own.Size.Start(l))) }
	if err := s.add(own, s.start, last.End); err != nil {
		return nil, fmt.Errorf("could not read the WAL in the backup: %w", err)
	}
	return s, nil
}

// addBatches adds the pieces of the downloaded batches, and deletes their files.
func (s *stream) addBatches(path []Upload, downloads string) error {
	for n, u := range path {
		entries, err := os.ReadDir(filepath.Join(downloads, u.ID))
		if err != nil {
			return err
		}
		for _, entry := range entries {
			first, err := strconv.ParseUint(entry.Name(), 16, 64)
			isBehindBranch := n+1 < len(path) && wal.LSN(first) >= path[n+1].From
			if err != nil || isBehindBranch { // the history file is no piece
				continue
			}
			if err := s.addPiece(filepath.Join(downloads, u.ID, entry.Name()), wal.LSN(first)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *stream) addPiece(name string, first wal.LSN) error {
	opened, err := os.Open(name)
	if err != nil {
		return err
	}
	file := pieceFile{opened, first.Page()}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil {
		err = s.add(file, max(file.start, s.start), file.start+wal.LSN(size))
	}
	return errors.Join(err, file.Close(), os.Remove(name))
}

// add appends the WAL between two LSNs of a source. The part that the stream already has must be equal, which proves that both are of one history.
func (s *stream) add(source io.ReaderAt, from, to wal.LSN) error {
	if from > s.end {
		return fmt.Errorf("the repository lacks the WAL from %s to %s", s.end, from)
	}
	const chunk = 1 << 20
	theirs, ours := make([]byte, chunk), make([]byte, chunk)
	for from < to {
		next := min(to, from+chunk, s.Size.End(from))
		if _, err := source.ReadAt(theirs[:next-from], int64(from)); err != nil {
			return err
		}

		known := min(next, s.end) - from
		if _, err := s.ReadAt(ours[:known], int64(from)); known > 0 && err != nil {
			return err
		}
		if !bytes.Equal(theirs[:known], ours[:known]) {
			return fmt.Errorf("the WAL in the repository is not of the same history as the backup, near %s", from)
		}
		if next > s.end {
			if err := s.append(theirs[known : next-from]); err != nil {
				return err
			}
		}
		from = next
	}
	return nil
}

// append adds data that fits into the last segment.
func (s *stream) append(data []byte) error {
	file, err := os.OpenFile(s.Path(s.end), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644) // PostgreSQL reads it as another user
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	s.end += wal.LSN(len(data))
	return errors.Join(err, file.Close())
}

// lastRecord returns the record before the first commit that is later than the moment. If there is no such commit, it returns the record end.
func (s *stream) lastRecord(first wal.LSN, end Link, moment time.Time) (last wal.Record, _ error) {
	for record, err := range wal.Records(s, s.Size, first) {
		if err != nil {
			return last, fmt.Errorf("the WAL in the repository is damaged behind %s: %w", last.End, err)
		}
		if record.Start != first && !moment.IsZero() && record.Committed.After(moment) {
			return last, nil
		}
		last = record
	}
	if last.End != end.End {
		return last, fmt.Errorf("the repository lacks the WAL from %s to %s", last.End, end.End)
	}
	return last, nil
}

// publish gives the segments up to end their full size and their names, and adds the history file.
func (s *stream) publish(history wal.History, end wal.LSN) error {
	for at := s.start; at < end; at = s.Size.End(at) {
		if err := os.Truncate(s.Path(at), int64(s.Size)); err != nil {
			return err
		}
		if err := os.Rename(s.Path(at), filepath.Join(s.folder, history.FileName(s.Size, at))); err != nil {
			return err
		}
	}
	if len(history) == 1 {
		return nil
	}
	return os.WriteFile(filepath.Join(s.folder, wal.HistoryFile(history.At(end))), []byte(history.Text()), 0o644)
}

// FindDataDir returns the data directory of a PostgreSQL App in the folders of its volumes, or "" if there is not exactly one.
func FindDataDir(volumes []string) string {
	const maxDepth = 4 // data_path is usually the root of its volume
	for depth := range maxDepth {
		var found []string
		for _, folder := range volumes {
			matches, _ := filepath.Glob(folder + strings.Repeat("/*", depth) + "/pgdata/global/pg_control")
			found = append(found, matches...)
		}
		switch len(found) {
		case 0:
		case 1:
			return filepath.Dir(filepath.Dir(found[0]))
		default:
			return ""
		}
	}
	return ""
}
