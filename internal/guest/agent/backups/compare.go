package backups

import (
	"path"
	"strings"
	"unicode/utf8"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file compares the listing of a backup with the target folder of a restore, to find the paths that are missing from the target. A restore
// downloads only those paths, because the disk of a mostly intact folder may have no room for a second copy. The file does no I/O itself.

// Entry describes a file or a folder.
type Entry struct {
	IsFolder bool
	Size     int64 // 0 unless it is a regular file
}

// presence is the state of a backed-up path in the target folder.
type presence int

const (
	present      presence = iota
	absent                // the path doesn't exist
	typeMismatch          // the target has a file where the backup has a folder, or the other way round
	invalidName           // the state is unknown: the name is not valid UTF-8, and restic lists each invalid byte as utf8.RuneError
)

// folderState accumulates the results for a folder of the backup while its entries are being compared.
type folderState struct {
	path                       string
	presence                   presence
	presentBytes, missingBytes int64    // total size of the files below the folder
	toDownload                 []string // the paths below the folder that must be downloaded
}

// comparison consumes the entries of a backup in depth-first order, each folder before its contents. All paths are relative to the target folder,
// which is written as "/".
type comparison struct {
	backup.Gap                                          // the totals so far
	lookUp     func(path string) (e Entry, exists bool) // looks up a path in the target
	stack      []*folderState                           // the folders that enclose the current entry, outermost first
}

func newComparison(lookUp func(string) (Entry, bool)) *comparison {
	return &comparison{lookUp: lookUp, stack: []*folderState{{path: "/"}}}
}

// add compares the next entry of the backup with the target.
func (c *comparison) add(file string, saved Entry) {
	// Finish the folders that the listing has left.
	for len(c.stack) > 1 && c.innermost().path != path.Dir(file) {
		c.popFolder()
	}

	parent := c.innermost()
	// Unless its folder is present, an entry inherits the folder's state and gets no download of its own: the folder is either downloaded as a whole
	// (absent, invalidName) or left as it is (typeMismatch).
	found := parent.presence
	if found == present {
		found = c.examine(file, saved)
	}
	if parent.presence == present && (found == absent || found == invalidName) {
		parent.toDownload = append(parent.toDownload, file)
	}

	if saved.IsFolder {
		c.stack = append(c.stack, &folderState{path: file, presence: found})
		return
	}
	c.Files++
	c.Bytes += saved.Size
	if found == absent {
		c.Missing++
		c.MissingBytes += saved.Size
		parent.missingBytes += saved.Size
	} else {
		parent.presentBytes += saved.Size
	}
}

// shownExamples is the maximum length of Gap.Examples.
const shownExamples = 5

// examine looks up a path in the target, and counts it in Gap.Differing if it exists with another type or size than in the backup.
func (c *comparison) examine(file string, saved Entry) presence {
	if strings.ContainsRune(path.Base(file), utf8.RuneError) {
		return invalidName
	}
	current, exists := c.lookUp(file)
	if !exists {
		return absent
	}

	if current != saved {
		c.Differing++
		if len(c.Examples) < shownExamples {
			c.Examples = append(c.Examples, file)
		}
	}
	if current.IsFolder != saved.IsFolder {
		return typeMismatch
	}
	return present
}

func (c *comparison) innermost() *folderState { return c.stack[len(c.stack)-1] }

// popFolder finishes the innermost folder, and adds its results to its parent.
func (c *comparison) popFolder() {
	done := c.innermost()
	c.stack = c.stack[:len(c.stack)-1]

	parent := c.innermost()
	parent.presentBytes += done.presentBytes
	parent.missingBytes += done.missingBytes
	parent.toDownload = append(parent.toDownload, done.downloads()...)
}

// downloads returns the paths to download for the folder. If at least 90% of its data is missing, it returns the whole folder instead of the
// individual paths: each path becomes an include pattern, and restic matches every file against every pattern, so many paths slow it down.
func (f *folderState) downloads() []string {
	isMostlyMissing := f.missingBytes >= 9*f.presentBytes
	if len(f.toDownload) > 1 && isMostlyMissing {
		return []string{f.path}
	}
	return f.toDownload
}

// finish ends the comparison, and returns the paths to download.
func (c *comparison) finish() []string {
	for len(c.stack) > 1 {
		c.popFolder()
	}
	return c.innermost().downloads()
}
