package backups

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// PostgreSQL reaches a tablespace, and a write-ahead log in another folder, through a symbolic link in its data folder. A backup stores only the link.
// This file finds the links that lead out of the backup.

// IsDatabaseLink reports whether a symbolic link is such a link. The file postmaster.opts tells a data folder that a server has used from a copy that
// pg_basebackup has made.
func IsDatabaseLink(link string, exists func(file string) bool) bool {
	dataFolder := path.Dir(link)
	switch {
	case path.Base(dataFolder) == "pg_tblspc":
		dataFolder = path.Dir(dataFolder)
	case path.Base(link) != "pg_wal":
		return false
	}
	return exists(path.Join(dataFolder, "postmaster.opts"))
}

// addDatabaseLinks records the links in one volume of the backup.
func (u *uploadJob) addDatabaseLinks(volume string, links map[string]string) {
	if u.databaseLinks == nil {
		u.databaseLinks = map[string]string{}
	}
	for link, target := range links {
		u.databaseLinks[path.Join(volume, link)] = target
	}
}

// linksOutside returns the targets of the links that lead out of the backup in each instance that sees them. links is keyed by the paths in the backup.
func linksOutside(m backup.Manifest, layouts []backup.Layout, links map[string]string) (outside []string) {
	for _, link := range slices.Sorted(maps.Keys(links)) {
		var targets []string
		isCovered := false
		for _, l := range layouts {
			for _, target := range targetsIn(l, link, links[link]) {
				targets = append(targets, target)
				isCovered = isCovered || m.StoredPath(l, target) != ""
			}
		}
		if len(targets) > 0 && !isCovered {
			outside = append(outside, targets[0])
		}
	}
	return outside
}

// targetsIn returns the absolute target of a link for each mount through which an instance sees the link.
func targetsIn(l backup.Layout, link, target string) (all []string) {
	for _, m := range l.Mounts {
		for _, volume := range []string{m.Volume, m.Seed} {
			inside, isSeen := strings.CutPrefix(link, path.Join(volume, m.Subpath)+"/")
			switch {
			case !isSeen:
			case path.IsAbs(target):
				all = append(all, path.Clean(target))
			default:
				all = append(all, path.Join(m.Path, path.Dir(inside), target))
			}
		}
	}
	return all
}
