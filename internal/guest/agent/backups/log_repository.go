package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/wal"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/archive"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file stores the write-ahead log (WAL) of PostgreSQL in the repository; see package archive. A snapshot with WAL has its path below logFolder, so
// no release takes it for a backup.

const (
	logFolder = "/wal" // has a folder for each App, with a folder for its present batch

	batchTag      = "batch="      // of a snapshot with WAL: its archive.Batch
	replayableTag = "replayable=" // of a backup: its backup.Replayable
	startsLogTag  = "starts-log"  // of a backup that the agent has made because the WAL needed one
)

// jsonTag returns a tag with a value. The value is escaped, because restic splits tags at commas.
func jsonTag[T archive.Batch | backup.Replayable](prefix string, value T) string {
	text, _ := json.Marshal(value) // can't fail for strings, numbers and times
	return prefix + url.QueryEscape(string(text))
}

// decodeTag is the inverse of jsonTag. It returns the zero value if the snapshot has no such tag.
func decodeTag[T archive.Batch | backup.Replayable](r resticSnapshot, prefix string) (value T) {
	text, _ := url.QueryUnescape(r.tagValue(prefix))
	_ = json.Unmarshal([]byte(text), &value)
	return value
}

// logSource identifies the server on which an App has written its WAL.
type logSource struct{ owner, origin string }

// catalogs holds the WAL and the backups of a repository, by their source.
type catalogs map[logSource]archive.Catalog

// catalogsOf sorts the entries of a repository by their source. backups are the entries that are backups.
func catalogsOf(entries []resticSnapshot, backups []backup.Snapshot) catalogs {
	all := catalogs{}
	for _, entry := range entries {
		batch := decodeTag[archive.Batch](entry, batchTag)
		if batch.ID == "" || len(batch.Timelines) == 0 {
			continue
		}
		source := logSource{entry.Hostname, entry.tagValue(originTag)}
		c := all[source]
		c.Uploads = append(c.Uploads, archive.Upload{Batch: batch, Snapshot: entry.ID, Complete: entry.tagValue(filesTag) == fmt.Sprint(entry.filesRead())})
		all[source] = c
	}
	for _, s := range backups {
		if source := (logSource{s.Owner, s.Origin}); !s.Log.From.IsZero() {
			c := all[source]
			c.Backups = append(c.Backups, s)
			all[source] = c
		}
	}
	return all
}

// withReaches returns the backups with the fields that say how far the WAL leads from each.
func (all catalogs) withReaches(backups []backup.Snapshot) []backup.Snapshot {
	reaches := map[string]backup.Replayable{}
	for _, c := range all {
		for _, s := range c.Reaches() {
			reaches[s.ID] = s.Log
		}
	}
	for n, s := range backups {
		backups[n].Log = reaches[s.ID]
	}
	return backups
}

// dataDir returns the data directory in the backup of a PostgreSQL App. It returns "" for other Apps, and if the volume is excluded.
func (u *uploadJob) dataDir() string {
	if !u.hasLog {
		return ""
	}
	var folders []string
	for _, v := range u.manifest.OwnVolumes() {
		folders = append(folders, path.Join(u.folder, v.Folder))
	}
	return archive.FindDataDir(folders)
}

// replayableTags returns the tag that lets WAL be replayed on the backup of a PostgreSQL App. Without it, the backup can still be restored as it is.
func (u *uploadJob) replayableTags(clonedAt time.Time) []string {
	dataDir := u.dataDir()
	if dataDir == "" {
		return nil
	}
	end, err := wal.EndOf(dataDir)
	if err != nil {
		u.Log.Printf("%s: no WAL can be replayed on this backup: %s", u.owner, err)
		return nil
	}
	return []string{jsonTag(replayableTag, backup.Replayable{End: end, From: clonedAt.UTC()})}
}

// logRepository implements archive.Repository.
type logRepository struct {
	*Process
	logSource
}

// run runs restic with the repository mounted. An idle database thus leaves a repository's disk alone.
func (r logRepository) run(ctx context.Context, arguments ...string) (output []byte, err error) {
	err = r.WithRepository(ctx, func() error {
		output, err = r.restic(ctx, arguments...)
		return err
	})
	return output, err
}

func (r logRepository) List(ctx context.Context) (c archive.Catalog, err error) {
	err = r.WithRepository(ctx, func() error {
		_, all, err := r.listRepository(ctx)
		c = all[r.logSource]
		return err
	})
	return c, err
}

func (r logRepository) Save(ctx context.Context, folder string, b archive.Batch, files int, previous string) (string, error) {
	arguments := []string{"backup", folder, "--no-scan", "--host", r.owner}
	for _, tag := range []string{backup.LogTag, originTag + r.origin, fmt.Sprint(filesTag, files), jsonTag(batchTag, b)} {
		arguments = append(arguments, "--tag", tag)
	}
	// Either option keeps restic from reading all snapshots to find the previous one.
	if previous == "" {
		arguments = append(arguments, "--force")
	} else {
		arguments = append(arguments, "--parent", previous)
	}

	output, err := r.run(ctx, arguments...)
	saved := savedLine.FindSubmatch(output)
	if err != nil || saved == nil {
		return "", errors.Join(errors.New("could not upload the write-ahead log"), err)
	}
	return string(saved[1]), nil
}

func (r logRepository) Restore(ctx context.Context, u archive.Upload, folder string) error {
	_, err := r.run(ctx, "restore", u.Snapshot+":"+path.Join(logFolder, r.owner, u.ID), "--quiet", "--json", "--no-lock", "--target", folder)
	return err
}

// Forget leaves the snapshots alone while they may be read, and after a failed check, as for backups.
func (r logRepository) Forget(ctx context.Context, snapshots []string) error {
	if err := r.lastCheckError(ctx); err != nil {
		return err
	}
	return r.whileLocked(ctx, checkLockFile, IfFree, func() error {
		return r.whileLocked(ctx, pruneLockFile, IfFree, func() error {
			return r.WithRepository(ctx, func() error { return r.forgetSnapshots(ctx, snapshots) })
		})
	})
}

// fetchLog implements the command `backup fetch-log`; see backup.Agent.FetchLog.
func (p *Process) fetchLog(ctx context.Context, choiceText, target string, volumes []string, output io.Writer) error {
	choice, err := backup.ParseChoice(choiceText)
	if err = errors.Join(err, p.Machine.CheckMounted(target)); err != nil {
		return err
	}
	p.maxWait = longWait

	return p.whileLocked(ctx, pruneLockFile, Shared, func() error {
		return p.WithRepository(ctx, func() error {
			all, err := p.listBackups(ctx, choice.ID)
			at := slices.IndexFunc(all, func(s backup.Snapshot) bool { return strings.HasPrefix(choice.ID, s.ID) })
			dataDir := archive.FindDataDir(volumes)
			if at < 0 || dataDir == "" {
				return errors.Join(fmt.Errorf("could not find the database of backup %s", choice.ID), err)
			}

			for _, leftover := range p.Machine.List(target) { // the provider repeats a command whose output was lost
				if err := p.Machine.RemoveAll(path.Join(target, leftover)); err != nil {
					return err
				}
			}
			base := all[at]
			found, err := archive.Fetch(ctx, logRepository{p, logSource{base.Owner, base.Origin}}, base.Log, choice.Moment, dataDir, target)
			if err != nil {
				return err
			}
			return json.NewEncoder(output).Encode(found)
		})
	})
}
