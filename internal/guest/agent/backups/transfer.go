package backups

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file restores a backed-up folder into a folder of the server, the target, which may still contain files. The provider drives this transfer
// with four commands: "vacant" and "compare" inspect the target, "fetch" downloads the missing files into hidden download folders, and "publish"
// moves them into place without overwriting anything.
//
// The target may span several file systems. Each gets its own download folder, because files can only be renamed within a file system.

// DownloadPrefix is the start of the name of a download folder, which holds the files of an unfinished backup.Transfer.
const DownloadPrefix = ".homelab-ops-restore-"

// transferJob is a backup.Transfer together with the file systems of its target. In the Transfer, ID is the backup's ID, and From and Folder are the
// names of the owner and the folder in the backup. Owner is the stack or App that the folder is restored for, which may have another name.
type transferJob struct {
	*Process
	backup.Transfer
	target      string   // path of the target in the agent's container
	mountPoints []string // the mount points in the target, with "/" for the target itself; parents come first
}

// transfer runs one of the four transfer commands. transferJSON is the encoded backup.Transfer.
func (p *Process) transfer(ctx context.Context, command, transferJSON string, output io.Writer) error {
	job := &transferJob{Process: p}
	if err := json.Unmarshal([]byte(transferJSON), &job.Transfer); err != nil {
		return err
	}

	if err := p.Machine.CheckMounted(job.Mount); err != nil {
		return err
	}
	job.target = path.Join(job.Mount, job.Below) // Mount is the mount that contains the target, and Below the target's path within it
	mounts, err := p.Machine.Mounts(job.target)
	if err != nil {
		return err
	}
	job.mountPoints = slices.Sorted(maps.Keys(mounts))

	switch command {
	case "compare":
		return p.WithRepository(ctx, func() error {
			gap, _, err := job.compare(ctx)
			return errors.Join(err, json.NewEncoder(output).Encode(gap))
		})
	case "fetch":
		return p.withRestoreJob(ctx, job.ID, job.From, job.Mount, output, func(r *restoreJob) error { return job.fetch(ctx, r) })
	case "publish":
		return job.publish()
	}

	// The command is "vacant". It prints whether the target has no files, or has the download folder of an unfinished transfer.
	hasFiles, err := p.Machine.HasFiles(ctx, job.target)
	if err != nil {
		return err
	}
	_, hasDownloadFolder := p.Machine.Lstat(job.downloadFolder("/"))
	return json.NewEncoder(output).Encode(!hasFiles || hasDownloadFolder)
}

// downloadFolder returns the path of the download folder for one of t.mountPoints.
func (t *transferJob) downloadFolder(mountPoint string) string {
	return path.Join(t.target, mountPoint, DownloadPrefix+t.Owner)
}

// compare compares the target with the backup. It returns a summary of the differences, and the paths that have to be downloaded.
func (t *transferJob) compare(ctx context.Context) (backup.Gap, []string, error) {
	// c looks up each entry of restic's listing in the target.
	c := newComparison(func(file string) (Entry, bool) { return t.Machine.Lstat(path.Join(t.target, file)) })
	listing := &lineWriter{onLine: func(line []byte) error {
		var node struct {
			Path string `json:"path"` // empty in the line that describes the snapshot itself
			Type string `json:"type"`
			Size int64  `json:"size"`
		}
		err := json.Unmarshal(line, &node)
		if err == nil && node.Path != "" {
			c.add(node.Path, Entry{IsFolder: node.Type == "dir", Size: node.Size})
		}
		return err
	}}

	_, err := t.resticOnce(ctx, listing, "ls", "--json", "--no-lock", t.ID+":"+path.Join(backup.SourceFolder, t.From, t.Folder))
	var failed *resticError
	backupIsDamaged := exitedWith(err, 1) && errors.As(err, &failed) && slices.ContainsFunc(failed.lastLines, damagePattern.MatchString)
	if backupIsDamaged {
		// Download everything. A listing stops at a damaged folder, whereas a restore continues and reports the folder.
		return c.Gap, []string{"/"}, nil
	}
	return c.Gap, c.finish(), err
}

// lineWriter is an io.Writer that calls onLine for each complete line.
type lineWriter struct {
	onLine func(line []byte) error
	rest   []byte
}

func (w *lineWriter) Write(data []byte) (int, error) {
	w.rest = append(w.rest, data...)
	for {
		line, rest, whole := bytes.Cut(w.rest, []byte("\n"))
		if !whole {
			return len(data), nil
		}
		w.rest = rest
		if err := w.onLine(line); err != nil {
			return 0, err
		}
	}
}

// pathsToDownload returns the paths that are missing from the target, or just "/" if the target has no files at all.
func (t *transferJob) pathsToDownload(ctx context.Context) ([]string, error) {
	hasFiles, err := t.Machine.HasFiles(ctx, t.target)
	if err != nil || !hasFiles {
		return []string{"/"}, err
	}
	_, paths, err := t.compare(ctx)
	return paths, err
}

// pathsOnMount returns the part of wanted that belongs on the file system at mountPoint. If a wanted folder contains the whole file system, the
// result is mountPoint itself.
func (t *transferJob) pathsOnMount(mountPoint string, wanted []string) (paths []string) {
	nested := t.mountsBelow(mountPoint)
	for _, file := range wanted {
		if app.PathIsWithin(mountPoint, file) {
			return []string{mountPoint}
		}
		if app.PathIsWithin(file, mountPoint) && !slices.ContainsFunc(nested, func(other string) bool { return app.PathIsWithin(file, other) }) {
			paths = append(paths, file)
		}
	}
	return paths
}

// mountsBelow returns the mount points below mountPoint.
func (t *transferJob) mountsBelow(mountPoint string) []string {
	return slices.DeleteFunc(slices.Clone(t.mountPoints), func(other string) bool { return other == mountPoint || !app.PathIsWithin(other, mountPoint) })
}

// patternsPerCommand keeps restic's command line within Linux's size limit, even with paths of the maximum length.
const patternsPerCommand = 400

// fetch downloads the missing files into the download folder of each file system.
func (t *transferJob) fetch(ctx context.Context, r *restoreJob) error {
	wanted, err := t.pathsToDownload(ctx)
	if err != nil || len(wanted) == 0 {
		return err
	}

	for _, mountPoint := range t.mountPoints {
		if err := t.Machine.MakeFolder(t.downloadFolder(mountPoint)); err != nil {
			return err
		}
		for batch := range slices.Chunk(t.pathsOnMount(mountPoint, wanted), patternsPerCommand) {
			if err := r.restore(ctx, path.Join(t.downloadFolder(mountPoint), t.ID), t.patterns(mountPoint, batch)); err != nil {
				return err
			}
		}
		if err := t.Machine.Sync(t.downloadFolder(mountPoint)); err != nil {
			return err
		}
	}
	return nil
}

// patterns returns the restic patterns that select paths, but exclude the file systems that are mounted below mountPoint. restic lists
// each byte of a name that is not valid UTF-8 as utf8.RuneError, so those become the wildcard "?".
func (t *transferJob) patterns(mountPoint string, paths []string) (all []string) {
	for _, file := range paths {
		all = append(all, strings.ReplaceAll(escapePattern(path.Join("/", t.Folder, file)), string(utf8.RuneError), "?"))
	}
	for _, other := range t.mountsBelow(mountPoint) {
		all = append(all, "!"+escapePattern(path.Join("/", t.Folder, other)))
	}
	return all
}

// publish moves the downloaded files into place, and removes the download folders. It handles the target's own file system last, because that
// download folder is what marks the transfer as unfinished.
func (t *transferJob) publish() error {
	for _, mountPoint := range slices.Backward(t.mountPoints) {
		destination := path.Join(t.target, mountPoint)
		if err := t.Machine.Merge(path.Join(t.downloadFolder(mountPoint), t.ID, t.Folder, mountPoint), destination); err != nil {
			return err
		}
		if err := t.Machine.RemoveAll(t.downloadFolder(mountPoint)); err != nil {
			return err
		}
		if err := t.Machine.Sync(destination); err != nil {
			return err
		}
	}
	return nil
}
