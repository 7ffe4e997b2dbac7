package mount

import (
	"errors"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// tablePath lists the mounts of a container's first process, see proc_pid_mountinfo(5).
const tablePath = "/proc/1/mountinfo"

// entry is one mount.
type entry struct {
	id, parent string
	root       string // the mounted folder, relative to its file system
	mountPoint string // where it is mounted
	fsType     string // type of the file system
	source     string
	device     string // major:minor number of the file system
	isReadOnly bool
	options    string // options of the file system, rather than of this mount
}

// isTmpfs reports whether the mount is a whole tmpfs, rather than a folder that is stored on one.
func (e entry) isTmpfs() bool { return e.fsType == "tmpfs" && e.root == "/" }

// table is the mount table of a container. Its entries are ordered oldest first.
type table struct {
	root    entry
	entries []entry
}

// unescape decodes the characters that the kernel writes as octal escapes in a path.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseTable parses the contents of tablePath.
func parseTable(text string) (table, error) {
	var t table
	for line := range strings.Lines(text) {
		// A line is: ID PARENT MAJOR:MINOR ROOT POINT MOUNT-OPTIONS ... - TYPE SOURCE OPTIONS
		mount, filesystem, _ := strings.Cut(line, " - ")
		m, f := strings.Split(mount, " "), strings.Split(filesystem, " ")
		if len(m) < 6 || len(f) < 3 {
			continue
		}
		t.entries = append(t.entries, entry{
			id: m[0], parent: m[1], root: m[3], mountPoint: unescape.Replace(m[4]), isReadOnly: strings.HasPrefix(m[5], "ro"),
			device: m[2], fsType: f[0], source: f[1], options: f[2],
		})
	}
	n := slices.IndexFunc(t.entries, func(e entry) bool { return e.mountPoint == "/" })
	if n < 0 {
		return t, errors.New(tablePath + " lists no root file system")
	}
	t.root = t.entries[n]
	return t, nil
}

// mountAt returns the mount through which a process accesses a path. Like the kernel, it descends from the root mount, so that a mount on a parent
// folder hides older mounts below that folder.
func (t table) mountAt(path string) entry {
	current := t.root
	for range t.entries { // each round descends by one mount, so this limit is enough
		next := current
		// Of the child mounts that contain the path, take the one nearest to the root, and of equals the newest.
		for _, e := range t.children(current) {
			if app.PathIsWithin(path, e.mountPoint) && (next == current || len(e.mountPoint) <= len(next.mountPoint)) {
				next = e
			}
		}
		if next == current {
			break
		}
		current = next
	}
	return current
}

// isVisible reports whether no other mount hides e.
func (t table) isVisible(e entry) bool { return t.mountAt(e.mountPoint) == e }

// children returns the mounts whose mount points are in the file system of parent.
func (t table) children(parent entry) []entry {
	var all []entry
	for _, e := range t.entries {
		if e.parent == parent.id && e.id != parent.id {
			all = append(all, e)
		}
	}
	return all
}
