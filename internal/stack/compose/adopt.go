package compose

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file implements the argument adopt_folders. A folder of the server that a service bind-mounts is not restored by a rollback. "Adopting" the
// folder replaces it with an Incus volume that starts as a copy of it. The original folder stays in place, but receives no new data.
//
// Three lists are involved. r.AdoptFolders is the argument as the user wrote it, whose entries may be parents of the mounted folders. r.replacedFolders holds
// the folders that are volumes, including those that an earlier apply has copied (r.CopiedFolders). r.adoptableFolders holds the folders that would be
// volumes in a new stack.

// serverPath returns the server path that a mount refers to, either directly or through a named volume with the bind option. It returns "" for other
// mounts.
func (r *reader) serverPath(m types.ServiceVolumeConfig) string {
	if m.Type == types.VolumeTypeBind && path.IsAbs(m.Source) {
		return path.Clean(m.Source)
	}

	options := r.project.Volumes[m.Source].DriverOpts
	if m.Type == types.VolumeTypeVolume && isBindVolume(options) && path.IsAbs(options["device"]) {
		return path.Clean(options["device"] + mount{ServiceVolumeConfig: m}.subpath())
	}
	return ""
}

// isBindVolume reports whether the driver_opts of a named volume make it a bind mount.
func isBindVolume(options map[string]string) bool {
	return slices.Contains(strings.Split(options["o"], ","), "bind")
}

// SeemsFolder guesses from the name alone whether a path is a folder.
func SeemsFolder(source string) bool {
	return !fileNamePattern.MatchString(source) && !strings.HasSuffix(source, ".sock")
}

// writtenFolders returns the folders at or below adopt_folders that a service mounts for writing.
func (r *reader) writtenFolders() (written []string) {
	for _, config := range r.project.Services {
		for _, m := range config.Volumes {
			source := r.serverPath(m)
			isFolder := SeemsFolder(source) || slices.Contains(r.AdoptFolders, source)
			if source != "" && containingFolder(source, r.AdoptFolders) != "" && !m.ReadOnly && isFolder {
				written = append(written, source)
			}
		}
	}
	return written
}

// findAdopted decides which folders are volumes, and sets r.replacedFolders and r.adoptableFolders. The parent of an already copied folder is never
// adopted, because a copy of the parent would contain stale data for that folder.
func (r *reader) findAdopted() {
	copied := slices.DeleteFunc(slices.Clone(r.CopiedFolders), func(folder string) bool { return containingFolder(folder, r.AdoptFolders) == "" })
	notYetCopied := slices.DeleteFunc(r.writtenFolders(), func(source string) bool {
		return slices.ContainsFunc(copied, func(folder string) bool { return app.PathIsWithin(folder, source) })
	})
	r.adoptableFolders = Outermost(r.writtenFolders())
	r.replacedFolders = Outermost(slices.Concat(copied, notYetCopied))

	// Warn if the stack has volumes only because of earlier copies. On a new server, its configuration would create no volume to restore a backup into.
	if len(r.adoptableFolders)+len(r.project.Volumes) == 0 && len(r.replacedFolders) > 0 {
		r.notes.Addf("A new server would not restore a folder", "%s stays a volume, but no service mounts it for writing any more. "+
			"If the stack has no other volume, undo that edit before you restore a lost server.", r.replacedFolders[0])
	}
	for _, folder := range r.AdoptFolders {
		if !slices.ContainsFunc(r.replacedFolders, func(source string) bool { return app.PathIsWithin(source, folder) }) {
			r.notes.Addf("Argument has no effect", "adopt_folders has %s, but no service mounts a folder at or below it for writing.", folder)
		}
	}
}

// Outermost returns the folders that are not inside any of the others.
func Outermost(folders []string) (all []string) {
	for _, folder := range slices.Sorted(slices.Values(folders)) { // a parent sorts before its children
		if containingFolder(folder, all) == "" {
			all = append(all, folder)
		}
	}
	return all
}

// containingFolder returns the entry of folders that is or contains source, or "" if there is none.
func containingFolder(source string, folders []string) string {
	return app.Scope{Folders: folders}.FolderOf(source)
}

// addAdopted mounts the volume that replaces the adopted folder. If source is below folder, only that subpath is mounted.
func (c *converter) addAdopted(m mount, source, folder string) {
	if err := renderer.CheckPath(m.Target); err != nil {
		c.reject(m.composeKey, "%s", err)
	}

	key := VolumeKey(folder)
	m.Volume = &types.ServiceVolumeVolume{Subpath: strings.TrimPrefix(source, folder)}
	c.volumeFolders[key] = folder
	c.addVolume(m, folder, "the server's "+folder, renderer.CommonVolume{Empty: true, Folder: folder})
}

// addAdoptedBelow handles a mount of source, a server folder that is not a volume, but may contain folders that are. Through this mount, the service
// would see the stale originals of those folders. There are two cases:
//
//   - source would be adopted itself if it didn't contain an already copied folder (see findAdopted). The volumes are then mounted over the originals.
//   - source would not be adopted anyway. The user then only gets a warning.
func (c *converter) addAdoptedBelow(m mount, source string) {
	for _, folder := range c.replacedFolders {
		inner := m
		inner.Target = path.Join(m.Target, strings.TrimPrefix(folder, source))
		// Another mount of the service may already cover the place where the stale folder would appear.
		isCovered := slices.ContainsFunc(c.mountsOf(c.config), func(other mount) bool {
			at := resolveVarRun(other.Target)
			return app.PathIsWithin(inner.Target, at) && !app.PathIsWithin(m.Target, at)
		})
		if source == "/" || !app.PathIsWithin(folder, source) || isCovered {
			continue
		}

		if containingFolder(source, c.adoptableFolders) != "" {
			c.addAdopted(inner, folder, folder)
			c.noteOnce(NotRestored, "%s is not adopted, because %s in it is a volume already. Service %s gets that volume at %s.",
				source, folder, c.config.Name, inner.Target)
			continue
		}

		line := folder + ":" + inner.Target
		if m.ReadOnly {
			line += ":ro"
		}
		c.notes.Addf(StaleFolder, "service %s mounts %s, and no longer finds new data in %s, which is a volume now. "+
			"If it needs that data, add %q to its volumes.", c.config.Name, source, folder, line)
	}
}

// databaseFolder matches the paths where database images store their data.
var databaseFolder = regexp.MustCompile(`^/(var/lib/(postgresql|mysql|rabbitmq)|data|bitnami|home/postgres/pgdata)(/|$)`)

// noteDatabase detects whether the service is a database whose data a rollback can't restore. It warns about data on a network share, and records
// data in a server folder for noteUnprotectedDatabases.
func (c *converter) noteDatabase() {
	isDataPath := func(at string) bool {
		return c.Database && (databaseFolder.MatchString(at) || app.PathIsWithin(c.App.Environment["PGDATA"], at))
	}

	for _, device := range c.App.Devices {
		folder, isServerData := app.ServerDataPath(device)
		if isServerData && device["readonly"] == "" && isDataPath(device["path"]) && SeemsFolder(folder) {
			c.unprotectedDatabases = append(c.unprotectedDatabases, Database{Service: c.config.Name, Folder: folder})
		}
	}
	for _, share := range c.App.Container.Options.Shares {
		if !share.ReadOnly && isDataPath(share.Path) {
			c.noteOnce(Unprotected, "service %s keeps its data on the share %s. No rollback restores it, and it can be damaged if the share goes away. "+
				"Move it into a volume.", c.config.Name, share)
		}
	}
}

// Database identifies a database service that stores its data in a folder of the server.
type Database struct{ Service, Folder string }

// databaseFolders returns the server folders in which databases keep their data.
func (r *reader) databaseFolders() (all []string) {
	for _, d := range r.unprotectedDatabases {
		all = append(all, d.Folder)
	}
	return all
}

// noteUnprotectedDatabases warns about all databases in server folders, and suggests the adopt_folders line that would protect them.
func (r *reader) noteUnprotectedDatabases() {
	if len(r.unprotectedDatabases) == 0 {
		return
	}

	var places []string
	folders := slices.Clone(r.AdoptFolders)
	for _, d := range r.unprotectedDatabases {
		places = append(places, fmt.Sprintf("service %s keeps its data in %s", d.Service, d.Folder))
		folders = append(folders, d.Folder)
	}
	slices.Sort(places)
	text := fmt.Sprintf("%s. No rollback restores that, so the plan will refuse a new image. To have that data restored, set:\n\n  %s",
		strings.Join(places, ", and "), AdoptLine(folders))
	r.notes.Add(app.Warning{Title: Unprotected, Text: text, Kind: app.ShownOnce})
}

// AdoptLine formats folders as the Terraform argument adopt_folders, sorted and without duplicates.
func AdoptLine(folders []string) string {
	var quoted []string
	for _, folder := range slices.Compact(slices.Sorted(slices.Values(folders))) {
		quoted = append(quoted, Quote(folder))
	}
	return "adopt_folders = [" + strings.Join(quoted, ", ") + "]"
}
