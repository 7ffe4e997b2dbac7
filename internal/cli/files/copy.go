// Package files implements `homelabops cp`: it copies files between the local machine and instances, and out of backups. Each file is written under a
// temporary name and renamed when it is complete, so a failed copy never leaves a truncated file.
package files

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// Side is one end of a copy: the local machine or an instance. Its paths use forward slashes.
type Side interface {
	// resolveLinks returns a path with its symbolic links resolved.
	resolveLinks(name string) string
	// fileSystemOf returns the file system that contains a resolved path, and the path within that file system.
	fileSystemOf(name string) (fileSystem, string, error)
	// checkWritable returns an error if a mount prevents the path from being created or replaced.
	checkWritable(name string) error
	// softwareUser returns the user who runs the software, and who is the default owner of new files.
	softwareUser() Owner
}

// entry is a file, a folder or a link to be copied.
type entry struct {
	name        string // relative to the source; "." for the source itself
	mode        fs.FileMode
	modified    time.Time
	size        int64
	content     io.Reader
	linkTarget  string // set only for a symbolic link
	backupOwner *Owner // set only if the entry comes from a backup
	whyLeftOut  string // set for an entry that is only reported; it continues the sentence "It …"
}

// Source is a file or a folder to be copied.
type Source struct {
	// LinkTarget is set if the source itself is copied as a symbolic link.
	LinkTarget string

	name string // as the user wrote it
	// walk visits each folder before its content.
	walk func(visit func(entry) error) error
}

// SourceAt returns the Source for a path on a Side. If the path itself is a symbolic link, it is followed. Links inside a folder are copied as links.
func SourceAt(side Side, name string) Source {
	return Source{name: name, walk: func(visit func(entry) error) error { return walk(side, side.resolveLinks(name), ".", visit) }}
}

// walk calls visit for the entry name, which is relative to top, and then for everything below it.
func walk(side Side, top, name string, visit func(entry) error) error {
	unreadable := func(err error) error { return fmt.Errorf("could not read %s: %w", path.Join(top, name), err) }
	fsys, fsPath, err := side.fileSystemOf(path.Join(top, name))
	if err != nil {
		return err
	}
	info, err := fsys.Lstat(fsPath)
	if err != nil {
		return unreadable(err)
	}

	e := entry{name: name, mode: info.Mode(), modified: info.ModTime(), size: info.Size()}
	var children []string
	switch {
	case e.mode.IsDir():
		children, err = fsys.list(fsPath)
	case e.mode.Type() == fs.ModeSymlink:
		e.linkTarget, err = fsys.ReadLink(fsPath)
	case e.mode.IsRegular():
		file, err := fsys.open(fsPath)
		if err != nil {
			return unreadable(err)
		}
		defer func() { _ = file.Close() }()
		e.content = bufio.NewReaderSize(file, int(min(e.size, 1<<20))) // SFTP splits a large read into concurrent requests
	}
	if err != nil {
		return unreadable(err)
	}

	if err := visit(e); err != nil {
		return err
	}
	for _, child := range children {
		if err := walk(side, top, path.Join(name, child), visit); err != nil {
			return err
		}
	}
	return nil
}

// Copy copies a source to the path name, following the rules of `docker cp`. It returns a sentence for each entry that it has left out.
func Copy(ctx context.Context, from Source, to Side, name string) (notes []string, err error) {
	var top string // the path that the root of the source is copied to
	w := newWriter(ctx, to)

	// An entry is accepted only if its parent was copied as a folder. This prevents a source from writing through a symbolic link.
	isFolder := map[string]bool{}
	err = from.walk(func(e entry) (err error) {
		if isSpecial(e.mode) {
			e.whyLeftOut = "is a " + string(kindOf(e.mode))
		}

		switch {
		case e.name == "." && e.whyLeftOut != "":
			return fmt.Errorf("%s %s, and can't be copied", Quote(from.name), e.whyLeftOut)
		case e.name == ".": // the source itself, which is always the first entry
			if top, err = destination(from, e, to, name); err != nil {
				return err
			}
		case e.whyLeftOut != "":
			notes = append(notes, fmt.Sprintf("Left out %s, which %s.", Quote(path.Join(from.name, e.name)), e.whyLeftOut))
			return nil
		case !filepath.IsLocal(e.name) || !isFolder[filepath.ToSlash(filepath.Dir(e.name))]:
			return fmt.Errorf("%q is no name for a file here", e.name)
		}

		isFolder[e.name] = e.mode.IsDir()
		return w.add(path.Join(top, e.name), e)
	})
	return notes, cmp.Or(w.wait(), err)
}

// destination returns the path that the root of the source is copied to: inside name if that is an existing folder, and otherwise name itself.
func destination(from Source, top entry, to Side, name string) (string, error) {
	resolved := to.resolveLinks(name)
	fsys, fsPath, err := to.fileSystemOf(resolved)
	if err != nil {
		return "", err
	}

	info, err := fsys.Lstat(fsPath)
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("could not read %s: %w", name, err)
	case err == nil && info.IsDir():
		// A source that ends in "." or ".." adds no element to the path, so its content goes directly into the folder. Joining the base name
		// to "/" achieves that, because it reduces both to "/".
		return path.Join(resolved, path.Join("/", path.Base(from.name))), nil
	case strings.HasSuffix(name, "/") && !top.mode.IsDir():
		return "", fmt.Errorf("there is no folder %s", name)
	}
	return resolved, nil
}
