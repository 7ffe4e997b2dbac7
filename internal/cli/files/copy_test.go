package files

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestAFailedCopyLeavesTheOldFile(t *testing.T) {
	file := func(name string, size int64) entry {
		return entry{name: name, size: size, content: strings.NewReader("new")}
	}
	link := entry{name: "link", mode: fs.ModeSymlink, linkTarget: "."}
	for cause, entries := range map[string][]entry{
		"has ended after 3 of 9 bytes": {file("old", 9)},
		"timeout":                      {{name: "old", size: 9, content: iotest.TimeoutReader(strings.NewReader("new"))}},
		"is not a folder":              {{name: "old", mode: fs.ModeDir}},
		`"../old" is no name`:          {file("../old", 3)},
		`"link/old" is no name`:        {link, file("link/old", 3)},
	} {
		folder := t.TempDir()
		if err := os.WriteFile(folder+"/old", []byte("old"), 0o600); err != nil {
			t.Fatal(err)
		}
		source := Source{name: "source/.", walk: func(visit func(entry) error) error {
			err := visit(entry{name: ".", mode: fs.ModeDir})
			for _, e := range entries {
				err = cmp.Or(err, visit(e))
			}
			return err
		}}

		_, err := Copy(t.Context(), source, Local(), folder)
		text, _ := os.ReadFile(folder + "/old")
		partials, _ := filepath.Glob(folder + "/.*")
		if !strings.Contains(fmt.Sprint(err), cause) || string(text) != "old" || len(partials) > 0 {
			t.Errorf("%s: got %v, the file has %q, and %q are left", cause, err, text, partials)
		}
	}
}
