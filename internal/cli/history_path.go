package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file implements `homelabops history NAME[/SERVICE]:PATH`, which shows the versions of a file or folder across all backups, so that the user
// can choose one for `homelabops cp --backup`.

// pathHistory lists the versions of a file, or of the entries of a folder, in all backups.
type pathHistory struct {
	Path    string        `json:"path"`    // in the form NAME[/SERVICE]:PATH, which cp accepts
	Backups []string      `json:"backups"` // IDs of the backups that contain the path, newest first
	Files   []fileVersion `json:"files"`

	index       string // the flag --index
	backupCount int    // of the workload, with or without the path
}

// fileVersion is one version of a file or folder, with the backups that contain that version. JSON has only valid UTF-8, so any other name is repeated
// in Base64.
type fileVersion struct {
	Path          string     `json:"path"` // in the same form as pathHistory.Path
	RawPath       []byte     `json:"path_base64,omitempty"`
	Kind          files.Kind `json:"kind"`
	IsFolder      bool       `json:"is_folder"`
	LinkTarget    string     `json:"link_target,omitempty"`
	RawLinkTarget []byte     `json:"link_target_base64,omitempty"`
	Size          int64      `json:"size_bytes"`
	Modified      time.Time  `json:"modified"`
	Backups       []string   `json:"backups"` // newest first
}

func rawIfInvalid(name string) []byte {
	if utf8.ValidString(name) {
		return nil
	}
	return []byte(name)
}

// historyOfPath lists the versions of the path that at names. index is the --index flag, which selects a replica.
func (s server) historyOfPath(ctx context.Context, at operand, index string) (pathHistory, error) {
	backups, subject, err := s.backupsOfOperand(ctx, at, index)
	if err != nil {
		return pathHistory{}, err
	}
	name, listings, err := backups.ListPath(ctx, subject, at.path)
	if err != nil {
		return pathHistory{}, err
	}
	if len(listings) == 0 {
		return pathHistory{}, fmt.Errorf("no backup of %s has %s. List the folder above it", at.nameAndService[0], files.Quote(name))
	}

	prefix := strings.Join(at.nameAndService, "/") + ":"
	all, _ := backups.List() // ListPath has succeeded with this list
	h := pathHistory{Path: prefix + name, Files: []fileVersion{}, index: index, backupCount: len(all)}
	versions := map[string][]fileVersion{}
	for _, l := range listings {
		h.Backups = append(h.Backups, l.ID)
		for _, f := range l.Files {
			versions[f.Path] = addVersion(versions[f.Path], fileVersion{
				Path: prefix + f.Path, RawPath: rawIfInvalid(prefix + f.Path), Kind: f.Kind, IsFolder: f.Kind == files.Folder,
				LinkTarget: f.LinkTarget, RawLinkTarget: rawIfInvalid(f.LinkTarget), Size: f.Size, Modified: f.Modified.UTC(),
			}, l.ID)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		h.Files = append(h.Files, versions[name]...)
	}
	return h, nil
}

// addVersion records in known that the backup id contains the version found. Versions of a file differ in size or modification time, and those of a link
// in its target. A folder counts as a single version, because its modification time says little about its content.
func addVersion(known []fileVersion, found fileVersion, id string) []fileVersion {
	at := slices.IndexFunc(known, func(v fileVersion) bool {
		isSameFile := v.Size == found.Size && isSameTime(v.Modified, found.Modified)
		return v.Kind == found.Kind && v.LinkTarget == found.LinkTarget && (v.Kind != files.File || isSameFile)
	})
	if at < 0 {
		at, known = len(known), append(known, found)
	}
	known[at].Backups = append(known[at].Backups, id)
	return known
}

// isSameTime compares two modification times. A file that cp has put back has its time rounded to a whole second.
func isSameTime(a, b time.Time) bool {
	return a.Equal(b) || a.Equal(b.Round(time.Second)) || b.Equal(a.Round(time.Second))
}

func (f fileVersion) sizeOrKind() string {
	switch f.Kind {
	case files.File:
		return humanize.IBytes(uint64(f.Size))
	case files.Link:
		return "link to " + files.Quote(f.LinkTarget)
	default:
		return string(f.Kind)
	}
}

func (h pathHistory) print(out io.Writer) error {
	rows := [][]string{{"PATH", "SIZE", "MODIFIED", "NEWEST BACKUP", "IN BACKUPS"}}
	for _, f := range h.Files {
		count := fmt.Sprintf("%d of %d", len(f.Backups), h.backupCount)
		rows = append(rows, []string{files.Quote(f.Path), f.sizeOrKind(), backup.When(f.Modified), f.Backups[0], count})
	}

	// For the example command, prefer a version that the newest backup lacks. It was deleted or changed, so the user is most likely looking for it.
	example := fileVersion{Path: h.Path, Backups: h.Backups}
	if at := slices.IndexFunc(h.Files, func(f fileVersion) bool { return f.Backups[0] != h.Backups[0] && f.Kind.IsCopyable() }); at >= 0 {
		example = h.Files[at]
	} else if len(h.Files) > 0 && h.Files[0].Path == h.Path && !h.Files[0].Kind.IsCopyable() {
		return printTable(out, rows, nil)
	}

	download := "homelabops cp --backup " + example.Backups[0]
	if h.index != "" {
		download += " --index " + files.Quote(h.index)
	}
	return printTable(out, rows, []string{"To download one: " + download + " " + files.Quote(example.Path) + " ."})
}
