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

// DownloadPrefix begins the name of the folder that has the files of an unfinished backup.Transfer.
const DownloadPrefix = ".homelab-ops-restore-"

// transferring is a backup.Transfer with the file systems of its target.
type transferring struct {
	*Process
	backup.Transfer
	target string
	parts  []string // the mount points, relative to the target; each after its parent
}

// transfer runs one of the commands for a backup.Transfer.
func (p *Process) transfer(ctx context.Context, command, text string, output io.Writer) error {
	t := &transferring{Process: p}
	if err := json.Unmarshal([]byte(text), &t.Transfer); err != nil {
		return err
	}
	if err := p.Machine.CheckMounted(t.Mount); err != nil {
		return err
	}
	t.target = path.Join(t.Mount, t.Below)
	mounts, err := p.Machine.Mounts(t.target)
	if err != nil {
		return err
	}
	t.parts = slices.Sorted(maps.Keys(mounts))

	switch command {
	case "compare":
		return p.WithRepository(ctx, func() error {
			gap, _, err := t.compare(ctx)
			return errors.Join(err, json.NewEncoder(output).Encode(gap))
		})
	case "fetch":
		return p.restoreWith(ctx, t.ID, t.From, t.Mount, output, func(r *restoring) error { return t.fetch(ctx, r) })
	case "publish":
		return t.publish()
	}
	hasFiles, err := p.Machine.HasFiles(ctx, t.target)
	if err != nil {
		return err
	}
	_, unfinished := p.Machine.Look(t.download("/"))
	return json.NewEncoder(output).Encode(!hasFiles || unfinished)
}

func (t *transferring) download(part string) string {
	return path.Join(t.target, part, DownloadPrefix+t.Owner)
}

// compare returns what the target lacks, and the paths to download for that.
func (t *transferring) compare(ctx context.Context) (backup.Gap, []string, error) {
	c := newComparison(func(file string) (Entry, bool) { return t.Machine.Look(path.Join(t.target, file)) })
	listing := &lineWriter{take: func(line []byte) error {
		var node struct {
			Path string `json:"path"` // empty in the line about the snapshot
			Type string `json:"type"`
			Size int64  `json:"size"`
		}
		err := json.Unmarshal(line, &node)
		if err == nil && node.Path != "" {
			c.add(node.Path, Entry{Folder: node.Type == "dir", Size: node.Size})
		}
		return err
	}}

	_, err := t.resticTo(ctx, listing, "ls", "--json", "--no-lock", t.ID+":"+path.Join(backup.SourceFolder, t.From, t.Folder))
	if failed := (*resticError)(nil); exited(err, 1) && errors.As(err, &failed) && slices.ContainsFunc(failed.last, damaged.MatchString) {
		return c.Gap, []string{"/"}, nil // unlike a listing, a restore goes on after a damaged folder, and names it
	}
	return c.Gap, c.finish(), err
}

// lineWriter passes on each whole line.
type lineWriter struct {
	take func(line []byte) error
	rest []byte
}

func (w *lineWriter) Write(data []byte) (int, error) {
	w.rest = append(w.rest, data...)
	for {
		line, rest, whole := bytes.Cut(w.rest, []byte("\n"))
		if !whole {
			return len(data), nil
		}
		w.rest = rest
		if err := w.take(line); err != nil {
			return 0, err
		}
	}
}

// wanted returns the paths to download.
func (t *transferring) wanted(ctx context.Context) ([]string, error) {
	hasFiles, err := t.Machine.HasFiles(ctx, t.target)
	if err != nil || !hasFiles {
		return []string{"/"}, err
	}
	_, paths, err := t.compare(ctx)
	return paths, err
}

// wantedIn returns what one file system gets of some paths.
func (t *transferring) wantedIn(part string, wanted []string) (paths []string) {
	nested := t.nestedIn(part)
	for _, file := range wanted {
		if app.Within(part, file) {
			return []string{part}
		}
		if app.Within(file, part) && !slices.ContainsFunc(nested, func(other string) bool { return app.Within(file, other) }) {
			paths = append(paths, file)
		}
	}
	return paths
}

func (t *transferring) nestedIn(part string) []string {
	return slices.DeleteFunc(slices.Clone(t.parts), func(other string) bool { return other == part || !app.Within(other, part) })
}

// patternsPerCommand keeps a command line within the limits of Linux, also with the longest paths.
const patternsPerCommand = 400

func (t *transferring) fetch(ctx context.Context, r *restoring) error {
	wanted, err := t.wanted(ctx)
	if err != nil || len(wanted) == 0 {
		return err
	}

	for _, part := range t.parts {
		if err := t.Machine.MakeFolder(t.download(part)); err != nil {
			return err
		}
		for some := range slices.Chunk(t.wantedIn(part, wanted), patternsPerCommand) {
			if err := r.restore(ctx, path.Join(t.download(part), t.ID), t.patterns(part, some)); err != nil {
				return err
			}
		}
		if err := t.Machine.Sync(t.download(part)); err != nil {
			return err
		}
	}
	return nil
}

// patterns returns those of restic for some paths in one file system.
func (t *transferring) patterns(part string, paths []string) (all []string) {
	for _, file := range paths {
		all = append(all, strings.ReplaceAll(literal(path.Join("/", t.Folder, file)), string(utf8.RuneError), "?")) // see unnamed
	}
	for _, other := range t.nestedIn(part) {
		all = append(all, "!"+literal(path.Join("/", t.Folder, other)))
	}
	return all
}

// publish ends with the top folder, whose download shows that the transfer is unfinished.
func (t *transferring) publish() error {
	for _, part := range slices.Backward(t.parts) {
		place := path.Join(t.target, part)
		if err := t.Machine.Merge(path.Join(t.download(part), t.ID, t.Folder, part), place); err != nil {
			return err
		}
		if err := t.Machine.RemoveAll(t.download(part)); err != nil {
			return err
		}
		if err := t.Machine.Sync(place); err != nil {
			return err
		}
	}
	return nil
}
