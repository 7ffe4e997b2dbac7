package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file searches all backups of a workload for a path.

const (
	// parallelLists limits the number of concurrent restic processes in an agent, because each one loads the repository's index.
	parallelLists = 3
	// maxDeepNodes is how many files below a folder's own entries `restic find` may list for one backup. It takes about as long to list them as to
	// start another restic process.
	maxDeepNodes = 20_000
)

// Listing is the content of a path in one backup: the file itself, or the entries of the folder.
type Listing struct {
	backup.Snapshot
	Files []ListedFile
}

// ListedFile is a file of any kind in a Listing.
type ListedFile struct {
	Path       string // in the instance
	Kind       Kind
	Size       int64
	Modified   time.Time
	LinkTarget string
}

// ListPath returns a Listing for each backup that contains a path, newest first. It also returns the path with its links resolved.
func (all Backups) ListPath(ctx context.Context, of Subject, written string) (string, []Listing, error) {
	name := path.Clean(written)
	if of.Live != nil { // the usual case needs no manifest
		listings, err := all.search(ctx, *of.Live, name)
		isLink := len(listings) > 0 && slices.ContainsFunc(listings[0].Files, func(f ListedFile) bool { return f.Path == name && f.Kind == Link })
		if err != nil || (len(listings) > 0 && (!isLink || !namesFolder(written))) {
			return name, listings, err
		}
	}

	snapshots, err := all.nonEmptyList()
	if err != nil {
		return name, nil, err
	}
	newest, err := all.Open(ctx, snapshots[0].ID, of)
	if err != nil {
		return name, nil, err
	}
	l, err := newest.layoutOf(name)
	if err != nil {
		return name, nil, err
	}

	resolved, _, err := newest.lookUp(ctx, l, written)
	wasSearched := of.Live != nil && slices.Equal(l.StoredPaths(resolved), of.Live.StoredPaths(name))
	if isMissing(err) && wasSearched {
		return name, nil, nil
	}
	listings, err := all.search(ctx, l, resolved)
	return resolved, listings, err
}

// suggestBackup returns a hint for an error message that names the newest backup containing a path.
func (all Backups) suggestBackup(ctx context.Context, l backup.Layout, name string) string {
	switch listings, err := all.search(ctx, l, name); {
	case err != nil:
		return "The other backups could not be searched: " + err.Error()
	case len(listings) > 0:
		return fmt.Sprintf("The newest backup that has it is of %s: use --backup %s", backup.When(listings[0].Time), listings[0].ID)
	}
	return "No other backup has it either"
}

// match is a path in one backup.
type match struct {
	stored  string // the path in the repository; empty if the backup lacks it
	entries []node // the file itself, or the entries of the folder
}

// isInexact reports whether restic may have replaced bytes in a name.
func (m match) isInexact() bool {
	return slices.ContainsFunc(m.entries, func(n node) bool {
		return strings.ContainsRune(strings.TrimPrefix(n.Path, m.stored)+n.LinkTarget, utf8.RuneError) || strings.ContainsRune(m.stored, utf8.RuneError)
	})
}

// search lists a path in all backups. One `restic find` usually does that. If it can't, the backups are read one by one.
func (all Backups) search(ctx context.Context, l backup.Layout, name string) (listings []Listing, err error) {
	var candidates []string
	for _, stored := range l.StoredPaths(name) {
		candidates = append(candidates, path.Join(all.folder(), stored))
	}
	if len(candidates) == 0 {
		return nil, nil
	}

	go func() { _, _ = all.List() }() // beside the search; the next call returns the result
	found, isComplete := all.findMatches(ctx, candidates)
	snapshots, err := all.List()
	if err != nil {
		return nil, err
	}

	matches := make([]match, len(snapshots))
	lists, ctx := errgroup.WithContext(ctx)
	lists.SetLimit(parallelLists)
	for n, s := range snapshots {
		matches[n] = found[s.ID]
		if !isComplete || matches[n].isInexact() {
			lists.Go(func() (err error) {
				matches[n], err = all.readMatch(ctx, s.ID, candidates)
				if err != nil {
					return fmt.Errorf("could not read %s in backup %s: %w", Quote(name), s.ID, err)
				}
				return nil
			})
		}
	}
	if err := lists.Wait(); err != nil {
		return nil, err
	}

	for n, m := range matches {
		if m.stored != "" {
			listings = append(listings, Listing{snapshots[n], m.files(l, name)})
		}
	}
	return listings, nil
}

// findMatches searches all backups at once, and returns the matches by short ID. It reports false if restic fails or finds damage. It also gives up on a
// large folder, because `restic find` can only list a folder with everything below it.
//
// It moves the candidate that it has found to the front, for readMatch.
func (all Backups) findMatches(ctx context.Context, candidates []string) (map[string]match, bool) {
	found := map[string]match{}
	var current match
	deepNodes := 0

	visit := func(n node) error {
		if current.stored == "" { // the first node of a backup is the path itself
			at := max(slices.IndexFunc(candidates, func(stored string) bool { return asInJSON(stored) == n.Path }), 0)
			candidates[0], candidates[at] = candidates[at], candidates[0]
			current.stored = n.Path
		}

		if (n.Path == current.stored && !n.Mode.IsDir()) || path.Dir(n.Path) == current.stored {
			current.entries = append(current.entries, n)
		} else if deepNodes++; deepNodes > maxDeepNodes {
			return errors.New("the folder is too large")
		}
		return nil
	}
	err := all.repository.findAll(ctx, all.folder(), candidates, visit, func(id string) {
		const shortID = 8
		found[id[:min(len(id), shortID)]] = current
		current, deepNodes = match{}, 0
	})
	return found, err == nil
}

// readMatch returns the first of the candidates that one backup has.
func (all Backups) readMatch(ctx context.Context, id string, candidates []string) (match, error) {
	for _, stored := range candidates {
		entries, err := all.repository.readFolder(ctx, id, stored)
		if errors.Is(err, errNotFolder) {
			entries = make([]node, 1)
			entries[0], err = all.repository.stat(ctx, id, stored)
		}
		if !isMissing(err) {
			return match{stored, entries}, err
		}
	}
	return match{}, nil
}

// files describes the entries of a match of the path name, as the instance has seen them.
func (m match) files(l backup.Layout, name string) (all []ListedFile) {
	for _, n := range m.entries {
		f := ListedFile{Path: path.Join(name, strings.TrimPrefix(n.Path, m.stored)), Kind: kindOf(n.Mode), Modified: n.Mtime, LinkTarget: n.LinkTarget}
		if f.Kind == File {
			f.Size = n.Size
		}
		if mount, _ := l.MountOf(f.Path); f.Path != name && app.PathIsWithin(mount.Path, f.Path) { // the entry is only the place of that mount
			f.Kind, f.Size = Mount, 0
		}
		all = append(all, f)
	}
	return all
}

// Kind is the kind of a file, as the commands name it.
type Kind string

// The kinds of files that can be copied. kindOf has the others.
const (
	File   Kind = "file"
	Folder Kind = "folder"
	Link   Kind = "link"
	Mount  Kind = "mount" // another volume, or a path of the server
)

// IsCopyable reports whether Copy accepts a source of this kind.
func (k Kind) IsCopyable() bool { return k == File || k == Folder || k == Link }

func kindOf(mode fs.FileMode) Kind {
	kinds := map[fs.FileMode]Kind{0: File, fs.ModeDir: Folder, fs.ModeSymlink: Link, fs.ModeNamedPipe: "named pipe", fs.ModeSocket: "socket"}
	return cmp.Or(kinds[mode.Type()], "device")
}

func isSpecial(mode fs.FileMode) bool { return mode.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 }
