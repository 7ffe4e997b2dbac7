package movein

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file inspects the source of a mount on the local file system.

// content describes what exists at a local path.
type content int

const (
	nonEmptyFolder   content = iota // a folder with at least one entry
	emptyFolder                     // an empty folder
	missingFolder                   // a folder that doesn't exist
	unreadableFolder                // a folder that can't be listed
	notFolder                       // a file, or an inaccessible or missing path whose name suggests a file
)

// contentOf returns what exists at path. If the path can't be examined, its name decides whether it is taken for a file or a folder.
func contentOf(path string) content {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir(), err != nil && !compose.SeemsFolder(path):
		return notFolder
	case errors.Is(err, fs.ErrNotExist):
		return missingFolder
	}

	_, err = firstEntries(path, 1)
	switch {
	case errors.Is(err, io.EOF):
		return emptyFolder
	case err != nil:
		return unreadableFolder
	}
	return nonEmptyFolder
}

func firstEntries(folder string, count int) ([]fs.DirEntry, error) {
	f, err := os.Open(folder)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.ReadDir(count)
}

var databaseFile = regexp.MustCompile(`\.(db|sqlite3?|bolt)$|^(PG_VERSION|ibdata1|WiredTiger|dump\.rdb|chunks_head)$`)

// hasDatabase reports whether a folder contains typical database files. It searches depth levels, and only the first entries of each folder.
func hasDatabase(folder string, depth int) bool {
	const maxEntries = 100
	entries, _ := firstEntries(folder, maxEntries) // an unreadable folder counts as having no database
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		if databaseFile.MatchString(entry.Name()) {
			return entry.Name() != "Thumbs.db" // Windows's thumbnail cache
		}
		return entry.IsDir() && depth > 1 && hasDatabase(filepath.Join(folder, entry.Name()), depth-1)
	})
}

// isCopyable reports whether a file or folder is readable and small enough for the provider to read in every plan and copy into the stack. It allows
// a quarter of a stack's limits, to leave room for the other mounts. A missing path counts as copyable.
func isCopyable(top string) bool {
	files, bytes := compose.MaxFiles/4, int64(compose.MaxTotalSize/4)
	err := filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}

		files--
		bytes -= info.Size()
		isSpecial := info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 // such as a socket, a pipe or a device
		switch {
		case files < 0, bytes < 0, isSpecial:
			return errors.ErrUnsupported
		case !info.Mode().IsRegular():
			return nil
		}

		f, err := os.Open(path) // only checks that the file is readable
		if err != nil {
			return err
		}
		return f.Close()
	})
	return err == nil || errors.Is(err, fs.ErrNotExist)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// absolute returns path as an absolute path, resolving a relative one against folder.
func absolute(folder, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(folder, path)
}

// realPath returns path with its symbolic links resolved.
func realPath(path string) string { return compose.Resolved(path) }

// within reports whether path is folder or is below it.
func within(path, folder string) bool {
	return app.PathIsWithin(filepath.ToSlash(path), filepath.ToSlash(folder))
}
