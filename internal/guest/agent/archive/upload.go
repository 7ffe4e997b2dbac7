package archive

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file uploads the new WAL of a primary.

// Repository stores the batches of one App.
type Repository interface {
	List(ctx context.Context) (Catalog, error)
	// Save makes a snapshot of a batch's folder, which has the given number of files. previous is the batch's last snapshot, or "" for a new batch.
	Save(ctx context.Context, folder string, b Batch, files int, previous string) (snapshot string, err error)
	// Restore writes the files of an upload into a folder.
	Restore(ctx context.Context, u Upload, folder string) error
	// Forget deletes snapshots, if that is possible without waiting.
	Forget(ctx context.Context, snapshots []string) error
}

const (
	maxPieceBytes = 128 << 20
	// A batch ends when its folder has this many pieces or bytes. Each snapshot lists all pieces again, and the folder takes space on the agent's disk.
	maxPieces     = 60
	maxBatchBytes = 256 << 20
	// listInterval is the time between two deletions of needless snapshots.
	listInterval = time.Hour

	historyFile = "history" // in a batch: the history file of the primary's timeline
	stateFile   = "state.json"
)

// Uploader uploads the WAL of one App. Only one at a time may use a folder.
type Uploader struct {
	Repository Repository
	// Folder holds the present batch and the uploader's state. Its content may be deleted at any time between two uploads, because the repository says
	// where to continue. It must be deleted after a power cut, which may have damaged the files.
	Folder string
}

// Progress describes what the repository has after an upload.
type Progress struct {
	Batch
	Uploaded         string    // the batch's newest snapshot; empty if it has none yet
	Pieces           int       // how many uploads the batch has had
	NeedsBackupSince time.Time // zero if the WAL can be replayed on a backup
	Surplus          int       // the number of needless snapshots that could not be deleted
	ListedAt         time.Time // when the repository was last listed
	ListedOn         uint32    // the primary's timeline at that time
}

// Upload uploads the primary's new WAL. Unless force is set, it uploads nothing as long as no transaction has ended. The result's Until is up to date
// even then, although the repository doesn't show that.
func (u Uploader) Upload(ctx context.Context, primary Primary, force bool) (Progress, error) {
	history, err := wal.ParseHistory(primary.Timeline, primary.History)
	if err != nil {
		return Progress{}, err
	}

	// Try the batch on the disk, then the newest one in the repository, which another node's agent may have uploaded, and then a new history.
	p, hasState := u.takeState()
	err = errBroken
	if hasState {
		err = u.catchUp(ctx, &p, primary, history, force)
	}
	for _, start := range []func(context.Context, Primary) (Progress, error){u.afterNewest, newHistory} {
		if !errors.Is(err, errBroken) {
			break
		}
		if p, err = start(ctx, primary); err == nil {
			err = u.catchUp(ctx, &p, primary, history, force)
		}
	}
	if err == nil {
		err = u.review(ctx, &p, primary)
	}
	if err != nil {
		return Progress{}, err
	}

	text, _ := json.Marshal(p) // can't fail for strings, numbers and times
	return p, os.WriteFile(filepath.Join(u.Folder, stateFile), text, 0o600)
}

// takeState reads the result of the last upload, and deletes it. So an upload that fails or is killed leaves no state, and the next one doesn't
// trust the folder.
func (u Uploader) takeState() (p Progress, found bool) {
	file := filepath.Join(u.Folder, stateFile)
	text, err := os.ReadFile(file)
	return p, err == nil && os.Remove(file) == nil && json.Unmarshal(text, &p) == nil
}

func newBatchID() string { return strings.ToLower(rand.Text()[:12]) }

// successor returns the empty batch that follows b.
func (b Batch) successor() Batch {
	b.ID, b.After = newBatchID(), b.ID
	b.Number++
	b.From = b.Last.Start
	return b
}

func (u Uploader) afterNewest(ctx context.Context, _ Primary) (Progress, error) {
	catalog, err := u.Repository.List(ctx)
	if err != nil {
		return Progress{}, err
	}
	batches := catalog.batches()
	if len(batches) == 0 {
		return Progress{}, errBroken
	}
	return Progress{Batch: slices.MaxFunc(batches, byTime).successor()}, nil
}

// newHistory begins at the latest checkpoint, which the server always has, and which is not behind the end of any later backup.
func newHistory(_ context.Context, primary Primary) (Progress, error) {
	first := Batch{ID: newBatchID(), Began: primary.Now, Restored: primary.Restored, From: primary.Checkpoint, Last: Link{Start: primary.Checkpoint}}
	return Progress{Batch: first}, nil
}

// catchUp uploads pieces until the repository has all of the primary's WAL. It returns errBroken if the WAL doesn't continue p.
func (u Uploader) catchUp(ctx context.Context, p *Progress, primary Primary, history wal.History, force bool) error {
	// A return may have discarded only writes that were not uploaded. The WAL then fits, but would show a time without those writes.
	if primary.Restored != "" && primary.Restored != p.Restored {
		return errBroken
	}
	p.Restored = primary.Restored

	for {
		if p.Pieces >= maxPieces || p.Last.Start-p.From >= maxBatchBytes {
			p.Batch = p.successor()
			p.Uploaded, p.Pieces = "", 0
		}
		folder, err := u.folderOf(*p)
		if err != nil {
			return err
		}
		file := filepath.Join(u.Folder, "piece")
		found, err := copyPiece(ctx, file, primary, history, p.Last, maxPieceBytes)
		if err != nil {
			return err
		}

		if found.lastCommit.After(p.LastCommit) {
			p.LastCommit = found.lastCommit
		}
		if found.isAll {
			p.Until = primary.Now.Add(-backup.CommitDelay)
		} else if until := p.LastCommit.Add(-backup.CommitDelay); until.After(p.Until) {
			p.Until = until
		}

		// Checkpoints go on in an idle database. WAL without a transaction's end is uploaded only once it keeps a segment from being deleted.
		isNewHistory := p.Last.End == 0
		isLarge := found.last.End-p.Last.End >= wal.LSN(primary.SegmentSize)
		if found.isAll && !found.hasTransaction && !isLarge && !isNewHistory && !force {
			return nil
		}

		if err := os.Rename(file, filepath.Join(folder, pieceName(p.Last.Start))); err != nil {
			return err
		}
		p.Last = found.last
		p.Timelines = history.From(p.From)
		if err := u.save(ctx, p, folder, primary); err != nil || found.isAll {
			return err
		}
	}
}

// folderOf returns the folder of a batch. For a new batch, it deletes all earlier ones.
func (u Uploader) folderOf(p Progress) (string, error) {
	if p.Pieces == 0 {
		if err := os.RemoveAll(u.Folder); err != nil {
			return "", err
		}
	}
	folder := filepath.Join(u.Folder, p.ID)
	return folder, os.MkdirAll(folder, 0o700)
}

func (u Uploader) save(ctx context.Context, p *Progress, folder string, primary Primary) error {
	if err := os.WriteFile(filepath.Join(folder, historyFile), []byte(primary.History), 0o600); err != nil {
		return err
	}
	files, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	p.Pieces++
	p.Uploaded, err = u.Repository.Save(ctx, folder, p.Batch, len(files), p.Uploaded)
	return err
}

// review checks whether the WAL has a backup to be replayed on, and deletes needless snapshots. It does so once an hour while there are uploads, after a
// failover, and each time while there is no such backup.
func (u Uploader) review(ctx context.Context, p *Progress, primary Primary) error {
	isDue := p.ListedOn != primary.Timeline || (primary.Now.Sub(p.ListedAt) >= listInterval && p.LastCommit.After(p.ListedAt))
	if !isDue && p.NeedsBackupSince.IsZero() {
		return nil
	}
	catalog, err := u.Repository.List(ctx)
	if err != nil {
		return err
	}

	switch {
	case catalog.hasBackupFor(p.Batch, primary.Timeline):
		p.NeedsBackupSince = time.Time{}
	case p.NeedsBackupSince.IsZero():
		p.NeedsBackupSince = primary.Now
	}
	if !isDue {
		return nil
	}

	p.ListedAt, p.ListedOn = primary.Now, primary.Timeline
	p.Surplus = 0
	if needless := catalog.Needless(primary.Now); len(needless) > 0 && u.Repository.Forget(ctx, needless) != nil { // it may be append-only
		p.Surplus = len(needless)
	}
	return nil
}
