package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/kballard/go-shellquote"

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
}

// fileVersion is one version of a file or folder, with the backups that contain that version.
type fileVersion struct {
	Path     string    `json:"path"` // in the same form as pathHistory.Path
	IsFolder bool      `json:"is_folder"`
	Size     int64     `json:"size_bytes"`
	Modified time.Time `json:"modified"`
	Backups  []string  `json:"backups"` // newest first
}

// historyOfPath lists the versions of the path that at names. index is the --index flag, which selects a replica.
func (s server) historyOfPath(ctx context.Context, at operand, index string) (pathHistory, error) {
	r, err := s.findReplica(ctx, at.nameAndService, index)
	if err != nil {
		return pathHistory{}, err
	}
	backups, err := s.backupsOf(ctx, r)
	if err != nil {
		return pathHistory{}, err
	}
	name := path.Clean(at.path)
	listings, err := backups.ListPath(ctx, r.Instance, name)
	if err != nil {
		return pathHistory{}, err
	}
	if len(listings) == 0 {
		return pathHistory{}, fmt.Errorf("no backup of %s has %s. List the folder above it", r.workloadName(), name)
	}

	prefix := strings.Join(at.nameAndService, "/") + ":"
	h := pathHistory{Path: prefix + name}
	versions := map[string][]fileVersion{}
	for _, l := range listings {
		h.Backups = append(h.Backups, l.ID)
		for _, f := range l.Files {
			one := fileVersion{Path: prefix + f.Path, IsFolder: f.IsFolder, Size: f.Size, Modified: f.Modified.UTC()}
			versions[f.Path] = addVersion(versions[f.Path], one, l.ID)
		}
	}
	h.Files = []fileVersion{}
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		h.Files = append(h.Files, versions[name]...)
	}
	return h, nil
}

// addVersion records in known that the backup id contains the version found. Versions of a file differ in size or modification time. A folder counts
// as a single version, because its modification time says little about its content.
func addVersion(known []fileVersion, found fileVersion, id string) []fileVersion {
	at := slices.IndexFunc(known, func(v fileVersion) bool {
		return v.IsFolder == found.IsFolder && (v.IsFolder || (v.Size == found.Size && v.Modified.Equal(found.Modified)))
	})
	if at < 0 {
		at, known = len(known), append(known, found)
	}
	known[at].Backups = append(known[at].Backups, id)
	return known
}

// backupsOf returns the backups of the workload that a replica belongs to, or an error if there are none.
func (s server) backupsOf(ctx context.Context, r replica) (files.Backups, error) {
	agents, err := s.backupAgentsOf(r)
	if err != nil {
		return files.Backups{}, err
	}
	if agents == nil {
		return files.Backups{}, fmt.Errorf("%s has no argument `backup`", r.workloadName())
	}
	return files.ListBackups(ctx, agents, r.workloadName())
}

func (h pathHistory) print(out io.Writer) error {
	rows := [][]string{{"PATH", "SIZE", "MODIFIED", "NEWEST BACKUP", "IN BACKUPS"}}
	for _, f := range h.Files {
		size := humanize.IBytes(uint64(f.Size))
		if f.IsFolder {
			size = "folder"
		}
		count := fmt.Sprintf("%d of %d", len(f.Backups), len(h.Backups))
		rows = append(rows, []string{shellquote.Join(f.Path), size, backup.When(f.Modified), f.Backups[0], count})
	}

	// For the example command, prefer a version that the newest backup lacks. It was deleted or changed, so the user is most likely looking for it.
	example := fileVersion{Path: h.Path, Backups: h.Backups}
	if at := slices.IndexFunc(h.Files, func(f fileVersion) bool { return f.Backups[0] != h.Backups[0] }); at >= 0 {
		example = h.Files[at]
	}
	download := shellquote.Join("homelabops", "cp", "--backup", example.Backups[0], example.Path, ".")
	return printTable(out, rows, []string{"To download one: " + download})
}
