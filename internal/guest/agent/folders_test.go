//go:build linux

package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fill creates files such as "a/b=text", and links such as "a>b".
func fill(t *testing.T, root, entries string) {
	t.Helper()
	for entry := range strings.FieldsSeq(entries) {
		name, content, isFile := strings.Cut(entry, "=")
		if !isFile {
			name, content, _ = strings.Cut(entry, ">")
		}

		at := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(at), 0o755)
		if isFile {
			err = errors.Join(err, os.WriteFile(at, []byte(content), 0o600))
		} else {
			err = errors.Join(err, os.Symlink(content, at))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func filesOf(t *testing.T, root string) string {
	t.Helper()
	var all []string
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			content, _ := os.ReadFile(filepath.Join(root, name))
			all = append(all, name+"="+string(content))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

func TestRestoreOfAFolderAddsEachMissingFileAndOverwritesNone(t *testing.T) {
	for _, c := range []struct{ what, present, restored, want string }{
		{"a missing file", "marker=new", "a=old", "a=old marker=new"},
		{"a file that is there", "a=new", "a=old", "a=new"},
		{"a folder that is there", "d/a=new", "d/a=old d/b=old", "d/a=new d/b=old"},
		{"a file in place of a folder", "d=new", "d/a=old", "d=new"},
		{"a folder in place of a file", "d/a=new", "d=old", "d/a=new"},
		{"a link in place of a folder", "d>e e/a=new", "d/b=old", "e/a=new"},
	} {
		from, to := t.TempDir(), t.TempDir()
		fill(t, from, c.restored)
		fill(t, to, c.present)

		err := container{}.Merge(from, to)

		if got := filesOf(t, to); got != c.want || err != nil {
			t.Errorf("%s: the folder has %s (%v)", c.what, got, err)
		}
	}
}
