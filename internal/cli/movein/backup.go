package movein

import (
	"path"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file gives each stack a backup, and decides about each place that remains outside its volumes. In doubt, a place is backed up: a backup that
// is too large gets noticed at once, and one that lacks data only when it is too late.

const backupResource = `# TODO: Put backup_repository and backup_password into terraform.tfvars. The repository is an existing folder on another
# disk, such as "/mnt/usb/homelab", or a NAS or S3: ` + app.ManualURL + `guides/backup.md#choose-a-repository
# The server needs its HTTPS API for backups: incus config set core.https_address=127.0.0.1:8443
# After the apply, make the first backup with "homelabops backup".
# Keep a copy of the password, this file, the Compose files and the env files away from the server.
# To restore a lost server, run "terraform apply -var restore=latest".
variable "backup_repository" {
  type = string
}

variable "backup_password" {
  type      = string
  ephemeral = true
}

variable "restore" {
  type    = string
  default = null
}

resource "homelabops_backup" "home" {
  name       = "home"
  repository = var.backup_repository
  schedule   = "30 3 * * *"
  keep       = { daily = 7, weekly = 4, monthly = 12 }

  secrets_wo         = { RESTIC_PASSWORD = var.backup_password }
  secrets_wo_version = 1
}
`

// transitFolder matches the folders that an application empties itself. A backup fails if one of its folders has become empty, so it must not have them.
var transitFolder = regexp.MustCompile(`(?i)/(consume|import|watch|downloads?|(in)?complete|usenet|transcod(es?|ing)|te?mp)$`)

// containsIncus matches the folders that contain the data of Incus itself.
var containsIncus = regexp.MustCompile(`^/(var(/lib)?)?$`)

// addBackup puts each place to which a service can write into backup.folders or backup.exclude.
func (r *resource) addBackup() {
	var places []backup.Place
	for _, s := range r.loaded.Services {
		places = append(places, backup.WritablePlaces(s.App.Devices, s.App.Container.Options.Shares)...)
		places = append(places, backup.ExistingVolumes(s.App.Volumes)...)
	}

	for _, place := range backup.Undecided(app.Scope{}, places) {
		r.decideBackup(place)
	}
	r.backupScope.Folders = compose.Outermost(r.backupScope.Folders)
}

func (r *resource) decideBackup(place backup.Place) {
	folder := place.Name
	if place.Kind == backup.FolderPlace && isSingleFile(place.Name) {
		folder = path.Dir(place.Name)
	}

	switch {
	case r.backupScope.FolderOf(place.Name) != "": // a folder above it is listed
		return
	case place.Kind == backup.DiskPlace, containsIncus.MatchString(folder):
		r.backupScope.Exclude = append(r.backupScope.Exclude, place.Name)
		r.todof("%s is in backup.exclude, because it can't be backed up. If it has data, move that into a volume or a folder.", place.Name)
		return
	case transitFolder.MatchString(folder):
		r.backupScope.Exclude = append(r.backupScope.Exclude, place.Name)
		r.todof("%s is in backup.exclude, because files seem only to pass through it. If they stay there, move it to backup.folders.", place.Name)
		return
	case slices.Contains(r.loaded.DatabaseFolders, folder):
		r.todof("%s has a database, whose backup may be inconsistent while it is in a folder. If no other stack needs it, "+
			"move it from backup.folders to adopt_folders.", folder)
	case folder != place.Name:
		r.todof("All of %s is backed up, because of the file %s. If you don't need that file, put it into backup.exclude instead.", folder, place.Name)
	default:
		r.todof("%s is backed up. If you can do without its files, move it from backup.folders to backup.exclude.", folder)
	}
	r.backupScope.Folders = append(r.backupScope.Folders, folder)
}

// isSingleFile reports whether a path of the server is not a folder. For a path that doesn't exist, it goes by the name.
func isSingleFile(name string) bool {
	found := contentOf(name)
	return found == notFolder || (found == missingFolder && !compose.SeemsFolder(name))
}

// backupArgument returns the value of the stack's argument backup.
func (r *resource) backupArgument() object {
	argument := object{"to": reference("homelabops_backup.home.id"), "restore": reference("var.restore")}
	if len(r.backupScope.Folders) > 0 {
		argument["folders"] = listOf(r.backupScope.Folders)
	}
	if len(r.backupScope.Exclude) > 0 {
		argument["exclude"] = listOf(r.backupScope.Exclude)
	}
	return argument
}
