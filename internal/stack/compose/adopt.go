package compose

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file turns folders of the server into volumes; see Input.Adopted.

// serverPath returns the path of the server that a mount stands for; empty for none.
func (r *reader) serverPath(m types.ServiceVolumeConfig) string {
	if m.Type == types.VolumeTypeBind && path.IsAbs(m.Source) {
		return path.Clean(m.Source)
	}

	options := r.project.Volumes[m.Source].DriverOpts
	if m.Type == types.VolumeTypeVolume && isBind(options) && path.IsAbs(options["device"]) {
		return path.Clean(options["device"] + mount{ServiceVolumeConfig: m}.subpath())
	}
	return ""
}

func isBind(options map[string]string) bool {
	return slices.Contains(strings.Split(options["o"], ","), "bind")
}

// SeemsFolder judges by its name whether a path is a folder.
func SeemsFolder(source string) bool {
	return !fileName.MatchString(source) && !strings.HasSuffix(source, ".sock")
}

// writtenFolders returns those within adopt_folders to which a service writes.
func (r *reader) writtenFolders() (written []string) {
	for _, config := range r.project.Services {
		for _, m := range config.Volumes {
			source := r.serverPath(m)
			isFolder := SeemsFolder(source) || slices.Contains(r.Adopted, source)
			if source != "" && folderOf(source, r.Adopted) != "" && !m.ReadOnly && isFolder {
				written = append(written, source)
			}
		}
	}
	return written
}

// findAdopted chooses the folders that are volumes. The parent of a copied folder is not among them, because its copy would have stale data.
func (r *reader) findAdopted() {
	copied := slices.DeleteFunc(slices.Clone(r.Copied), func(folder string) bool { return folderOf(folder, r.Adopted) == "" })
	fresh := slices.DeleteFunc(r.writtenFolders(), func(source string) bool {
		return slices.ContainsFunc(copied, func(folder string) bool { return app.Within(folder, source) })
	})
	r.adoptable = outermost(r.writtenFolders())
	r.adopted = outermost(slices.Concat(copied, fresh))

	if len(r.adoptable)+len(r.project.Volumes) == 0 && len(r.adopted) > 0 {
		r.notes.Addf("A new server would not restore a folder", "%s stays a volume, but no service mounts it for writing any more. "+
			"If the stack has no other volume, undo that edit before you restore a lost server.", r.adopted[0])
	}
	for _, folder := range r.Adopted {
		if !slices.ContainsFunc(r.adopted, func(source string) bool { return app.Within(source, folder) }) {
			r.notes.Addf("Argument has no effect", "adopt_folders has %s, but no service mounts a folder at or below it for writing.", folder)
		}
	}
}

// outermost leaves out the folders that are inside another one.
func outermost(folders []string) (all []string) {
	for _, folder := range slices.Sorted(slices.Values(folders)) { // a folder precedes what is inside it
		if folderOf(folder, all) == "" {
			all = append(all, folder)
		}
	}
	return all
}

// folderOf returns the folder that has a path; empty for none.
func folderOf(source string, folders []string) string {
	return app.Scope{Folders: folders}.FolderOf(source)
}

// addAdopted mounts the volume of an adopted folder, or a part of it.
func (c *converter) addAdopted(m mount, source, folder string) {
	if err := renderer.CheckPath(m.Target); err != nil {
		c.reject(m.key, "%s", err)
	}

	key := VolumeKey(folder)
	m.Volume = &types.ServiceVolumeVolume{Subpath: strings.TrimPrefix(source, folder)}
	c.relative[key] = folder
	c.addVolume(m, key, "the server's "+folder, renderer.CommonVolume{Empty: true, Folder: folder})
}

// addAdoptedBelow gives the mount of a parent the volumes in place of their stale folders. It only warns if adopt_folders has no effect on that parent.
func (c *converter) addAdoptedBelow(m mount, source string) {
	for _, folder := range c.adopted {
		inner := m
		inner.Target = path.Join(m.Target, strings.TrimPrefix(folder, source))
		isCovered := slices.ContainsFunc(c.mountsOf(c.config), func(other mount) bool {
			at := withoutLink(other.Target)
			return app.Within(inner.Target, at) && !app.Within(m.Target, at)
		})
		if source == "/" || !app.Within(folder, source) || isCovered {
			continue
		}

		if folderOf(source, c.adoptable) != "" {
			c.addAdopted(inner, folder, folder)
			c.note(NotRestored, "%s is not adopted, because %s in it is a volume already. Service %s gets that volume at %s.",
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

// databaseFolder matches the paths at which the images of databases keep their data.
var databaseFolder = regexp.MustCompile(`^/(var/lib/(postgresql|mysql|rabbitmq)|data|bitnami|home/postgres/pgdata)(/|$)`)

// noteDatabase warns of a database whose data no rollback restores.
func (c *converter) noteDatabase() {
	hasData := func(at string) bool {
		return c.Database && (databaseFolder.MatchString(at) || app.Within(c.App.Environment["PGDATA"], at))
	}

	for _, device := range c.App.Devices {
		folder, isData := app.ServerData(device)
		if isData && device["readonly"] == "" && hasData(device["path"]) && SeemsFolder(folder) {
			c.exposed = append(c.exposed, Database{Service: c.config.Name, Folder: folder})
		}
	}
	for _, share := range c.App.Container.Options.Shares {
		if !share.ReadOnly && hasData(share.Path) {
			c.notes.Addf(Unprotected, "service %s keeps its data on the share %s. No rollback restores it, and it can be damaged if the share goes away. "+
				"Move it into a volume.", c.config.Name, share)
		}
	}
}

// Database is one whose data is in a folder of the server.
type Database struct{ Service, Folder string }

// noteExposed gives the line that adopts the folders of all databases.
func (r *reader) noteExposed() {
	if len(r.exposed) == 0 {
		return
	}

	var places []string
	folders := slices.Clone(r.Adopted)
	for _, d := range r.exposed {
		places = append(places, fmt.Sprintf("service %s keeps its data in %s", d.Service, d.Folder))
		folders = append(folders, d.Folder)
	}
	slices.Sort(places)
	r.notes.Addf(Unprotected, "%s. If an update fails, the old version starts on what the new one has left there. To have that data restored, set:\n\n  %s",
		strings.Join(places, ", and "), AdoptLine(folders))
}

// AdoptLine returns the argument adopt_folders as a configuration has it.
func AdoptLine(folders []string) string {
	var quoted []string
	for _, folder := range slices.Compact(slices.Sorted(slices.Values(folders))) {
		quoted = append(quoted, strconv.Quote(folder))
	}
	return "adopt_folders = [" + strings.Join(quoted, ", ") + "]"
}
