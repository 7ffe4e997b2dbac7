package backups

import (
	"path"
	"strings"
	"unicode/utf8"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file finds, without I/O, what a folder lacks of a backup. A folder that has survived may have no room for a second copy, so a restore
// downloads only that.

// Entry is a file or a folder.
type Entry struct {
	Folder bool
	Size   int64 // 0 unless it is a regular file
}

// presence describes a path of the backup in the target.
type presence int

const (
	present   presence = iota
	absent             // nothing
	displaced          // a file in place of a folder, or the other way round
	unnamed            // unknown, because restic lists each byte of a name that is no UTF-8 as utf8.RuneError
)

// branch is a folder of the backup whose entries are being compared.
type branch struct {
	path       string
	presence   presence
	has, lacks int64    // in bytes
	wanted     []string // the paths below it to download
}

// comparison takes the entries of a backup, each folder before its content. Its paths begin at the target, which is "/".
type comparison struct {
	backup.Gap
	look func(path string) (e Entry, exists bool)
	open []*branch // from the top down
}

func newComparison(look func(string) (Entry, bool)) *comparison {
	return &comparison{look: look, open: []*branch{{path: "/"}}}
}

func (c *comparison) add(file string, saved Entry) {
	for len(c.open) > 1 && c.innermost().path != path.Dir(file) {
		c.closeBranch()
	}

	parent := c.innermost()
	found := parent.presence
	if found == present {
		found = c.examine(file, saved)
	}
	if parent.presence == present && (found == absent || found == unnamed) {
		parent.wanted = append(parent.wanted, file)
	}

	if saved.Folder {
		c.open = append(c.open, &branch{path: file, presence: found})
		return
	}
	c.Files++
	c.Bytes += saved.Size
	if found == absent {
		c.Missing++
		c.MissingBytes += saved.Size
		parent.lacks += saved.Size
	} else {
		parent.has += saved.Size
	}
}

const shownExamples = 5

func (c *comparison) examine(file string, saved Entry) presence {
	if strings.ContainsRune(path.Base(file), utf8.RuneError) {
		return unnamed
	}
	now, exists := c.look(file)
	if !exists {
		return absent
	}

	if now != saved {
		c.Differing++
		if len(c.Examples) < shownExamples {
			c.Examples = append(c.Examples, file)
		}
	}
	if now.Folder != saved.Folder {
		return displaced
	}
	return present
}

func (c *comparison) innermost() *branch { return c.open[len(c.open)-1] }

func (c *comparison) closeBranch() {
	done := c.innermost()
	c.open = c.open[:len(c.open)-1]

	parent := c.innermost()
	parent.has += done.has
	parent.lacks += done.lacks
	parent.wanted = append(parent.wanted, done.downloads()...)
}

// downloads returns the folder itself if it lacks nine tenths, because restic compares each file with each pattern.
func (b *branch) downloads() []string {
	if len(b.wanted) > 1 && b.lacks >= 9*b.has {
		return []string{b.path}
	}
	return b.wanted
}

// finish returns the paths to download.
func (c *comparison) finish() []string {
	for len(c.open) > 1 {
		c.closeBranch()
	}
	return c.innermost().downloads()
}
