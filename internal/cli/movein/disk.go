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

// content describes a path on this machine.
type content int

const (
	filled content = iota // a folder
	empty
	missing
	unreadable
	noFolder
)

func contentOf(path string) content {
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.IsDir(), err != nil && !compose.SeemsFolder(path):
		return noFolder
	case errors.Is(err, fs.ErrNotExist):
		return missing
	}

	_, err = firstEntries(path, 1)
	switch {
	case errors.Is(err, io.EOF):
		return empty
	case err != nil:
		return unreadable
	}
	return filled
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

// hasDatabase looks for the files of one among the first entries of a folder, down to a depth.
func hasDatabase(folder string, depth int) bool {
	entries, _ := firstEntries(folder, 100) // what can't be read shows none
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		if databaseFile.MatchString(entry.Name()) {
			return entry.Name() != "Thumbs.db"
		}
		return entry.IsDir() && depth > 1 && hasDatabase(filepath.Join(folder, entry.Name()), depth-1)
	})
}

// isCopyable reports whether each plan can read a file or a folder. It leaves most of a stack's limits to the other mounts.
func isCopyable(top string) bool {
	files, bytes := compose.MaxFiles/4, int64(compose.MaxTotalSize/4)
	err := filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}

		files--
		bytes -= info.Size()
		switch {
		case files < 0, bytes < 0, info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
			return errors.ErrUnsupported
		case !info.Mode().IsRegular():
			return nil
		}

		f, err := os.Open(path)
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

func absolute(folder, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(folder, path)
}

func realPath(path string) string { return compose.Resolved(path) }

func within(path, folder string) bool {
	return app.Within(filepath.ToSlash(path), filepath.ToSlash(folder))
}
