package argument

import (
	gopath "path"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
)

// This file reads the fields of the argument "backup" that determine what is backed up, and to which additional repositories.

// readBackupScope reads also_to, folders, drill_sees, exclude and exclude_caches into p. It checks only their form; package recovery later compares them
// with the workload's volumes and mounts.
func (r *Reader) readBackupScope(m backupModel, p *recovery.Policy) {
	for _, id := range r.backupList("also_to", m.AlsoTo) {
		name := id
		if project, rest, is := strings.Cut(id, "/"); is { // an id is "<project>/<name>"
			name = rest
			p.AlsoToProjects = append(p.AlsoToProjects, project) // the projects of the ids, whose names go into p.AlsoTo
		}
		if app.CheckName(name) != nil || name == p.To || slices.Contains(p.AlsoTo, name) {
			r.rejectBackupField("also_to", "%q is not the id of a homelabops_backup, or is named twice.", id)
		}
		p.AlsoTo = append(p.AlsoTo, name)
	}

	p.Folders = r.backupFolders("folders", m.Folders)
	// A drill is a trial restore of the latest backup. It mounts the folders in drill_sees live, instead of restoring them.
	p.DrillSees = r.backupFolders("drill_sees", m.DrillSees)
	if len(p.DrillSees) > 0 && m.DrillEvery.IsNull() {
		r.rejectBackupField("drill_sees", "drill_sees needs the argument drill_every.")
	}

	p.ExcludeCaches = r.Bool("backup", m.ExcludeCaches, false)
	for _, entry := range r.backupList("exclude", m.Exclude) {
		if !isValidExclusion(gopath.Clean(entry), p.Scope) || slices.Contains(strings.Split(entry, "/"), "..") {
			r.rejectBackupField("exclude", `%q is not a volume, a folder or a pattern, such as "cache", "/mnt/films" or "data/thumbs/**".`, entry)
		}
		p.Exclude = append(p.Exclude, gopath.Clean(entry))
	}
}

// isValidExclusion checks the syntax of an entry of backup.exclude. The name of a folder is no pattern, so it may have any character.
func isValidExclusion(entry string, scope app.Scope) bool {
	folder := scope.FolderOf(entry)
	if folder == "" && app.IsServerEntry(entry) {
		return true
	}
	_, err := gopath.Match(strings.TrimPrefix(entry, folder), "")
	return err == nil
}

// rejectBackupField records a validation error for the field of "backup" with the given name.
func (r *Reader) rejectBackupField(name, format string, args ...any) {
	r.Refuse(path.Root("backup").AtName(name), "Invalid backup", format, args...)
}

// backupList reads the list field of "backup" with the given name. It skips unknown entries, and rejects empty and multi-line entries.
func (r *Reader) backupList(name string, list types.List) (entries []string) {
	if list.IsUnknown() {
		r.MarkUnknown("backup")
	}
	for _, element := range list.Elements() {
		value, _ := element.(types.String)
		switch text := r.Text("backup", value); {
		case value.IsUnknown():
		case text == "" || strings.ContainsAny(text, "\r\n\x00"):
			r.rejectBackupField(name, "%s has an entry that is empty, or has a line break.", name)
		default:
			entries = append(entries, text)
		}
	}
	return entries
}

// backupFolders is like backupList for a list of absolute paths and network shares. It cleans the paths, and rejects entries that contain each other.
func (r *Reader) backupFolders(name string, list types.List) (folders []string) {
	for _, entry := range r.backupList(name, list) {
		folder := gopath.Clean(entry)
		overlaps := func(other string) bool { return app.PathIsWithin(folder, other) || app.PathIsWithin(other, folder) }
		hasRoot := gopath.IsAbs(folder) || strings.Contains(entry, ":/") // an absolute path, or a share such as "nas:/photos"
		switch {
		case !hasRoot || folder == "/":
			r.rejectBackupField(name, `%q is not a folder of the server, such as "/srv/photos", or a share, such as "nas:/photos".`, entry)
		case slices.ContainsFunc(folders, overlaps):
			r.rejectBackupField(name, "%q overlaps with another entry of %s. Keep only the outer folder.", entry, name)
		}
		folders = append(folders, folder)
	}
	return folders
}
