package stack

import (
	"context"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file distinguishes database servers from clients. A client is a service that uses a database image only for its tools, such as pg_dump. It has
// no database files, so the restrictions on changing the major version do not apply to it.

// isClient reports whether the Compose files show that the service is only a database client. The command alone is no proof, because a script may
// start the server too. So the server must be elsewhere, and the service must have no writable data folder of its own.
func (c Change) isClient(s ServiceChange, image compose.Image) bool {
	if image.Software == "" || !s.compose.RunsNoServer(image) || !c.hasServerElsewhere(s, image) { // Software names the image's database
		return false
	}

	return !slices.ContainsFunc(dataFolders(s.compose.App, image), func(folder string) bool {
		at, mounted := locationOf(s.compose.App, folder)
		return mounted && !at.volume.ReadOnly && !c.belongsToDatabase(at, folder)
	})
}

// clientProgram matches the database tools that connect to a server.
var clientProgram = regexp.MustCompile(`\b(pg_dump|pg_dumpall|psql|mariadb-dump|mysqldump)\b`)

// hasServerElsewhere reports whether the files show that another service, or another stack, is the database.
func (c Change) hasServerElsewhere(s ServiceChange, image compose.Image) bool {
	own := s.compose.App
	if slices.ContainsFunc(slices.Concat(own.Container.Command, own.Container.Args), clientProgram.MatchString) {
		return true
	}

	for _, other := range c.Project.Services {
		hasSameImage := repositoryOf(other.App.Image) == repositoryOf(own.Image)
		hasData := slices.ContainsFunc(dataFolders(other.App, image), func(folder string) bool {
			_, mounted := locationOf(other.App, folder)
			return mounted
		})
		if !other.RunsNoServer(image) && (hasSameImage || hasData) {
			return true
		}
	}
	return false
}

// dataFolders returns the paths at which the image's database server may keep its data, the most likely one first. PostgreSQL 18 no longer uses
// /var/lib/postgresql/data by default.
func dataFolders(a renderer.App, image compose.Image) []string {
	if image.IsPostgreSQL() {
		return []string{dataFolder(a, image), "/var/lib/postgresql/data"}
	}
	return append([]string{"/var/lib/mysql"}, image.Volumes...)
}

// belongsToDatabase reports whether a well-known database service mounts the same location at folder, so that the data there belongs to that service.
func (c Change) belongsToDatabase(at location, folder string) bool {
	return slices.ContainsFunc(c.Project.Services, func(other compose.Service) bool {
		otherLocation, _ := locationOf(other.App, folder)
		return other.Database && otherLocation.storageName() == at.storageName() && otherLocation.folder == at.folder
	})
}

// isProvenClient is like isClient, but also verifies that the anonymous volume for the data folder of the service's current image is empty.
func (r reader) isProvenClient(ctx context.Context, s ServiceChange, image compose.Image) bool {
	if !r.change.isClient(s, image) {
		return false
	}
	now := r.deployed.services[s.compose.App.Name]
	if now == nil || now.record == nil {
		return true
	}

	old := now.record.Config.load().App
	at, _ := locationOf(old, dataFolders(old, now.ImageInfo)[0])
	if !at.isAnonymous() {
		return true
	}
	found, err := r.fileReader().findData(ctx, at)
	return err == nil && found == ""
}

// databaseOf returns the database software and version that wrote the data of an existing service. It returns the zero value for a client.
func (c Change) databaseOf(s ServiceChange) version.Database {
	if c.isClient(s, s.existing.ImageInfo) {
		return version.Database{}
	}
	return s.existing.ImageInfo.Database
}

// deciderFor returns the service whose settings decide whether s gets a new build. For a client, that is the database server with the same image, and
// otherwise s itself.
func (c Change) deciderFor(s ServiceChange) ServiceChange {
	for _, other := range c.Services {
		if other.existing == nil || other.Removed() || other.Want.App.Image != s.Want.App.Image {
			continue
		}
		if facts := other.existing.ImageInfo; c.isClient(s, facts) && !c.isClient(other, facts) {
			return other
		}
	}
	return s
}
