package stack

import (
	"context"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file tells a database from a client: a service that has such an image only for its programs, such as pg_dump.

// isClient decides by the files. A script may start the server too, so the command alone proves nothing.
func (c Change) isClient(s ServiceChange, facts compose.Image) bool {
	if facts.Software == "" || !s.service.RunsNoServer(facts) || !c.hasServerElsewhere(s, facts) {
		return false
	}

	return !slices.ContainsFunc(dataFolders(s.service.App, facts), func(folder string) bool {
		at, mounted := locationOf(s.service.App, folder)
		return mounted && !at.volume.ReadOnly && !c.isOfServer(at, folder)
	})
}

// clientProgram matches the command of a service that needs a server.
var clientProgram = regexp.MustCompile(`\b(pg_dump|pg_dumpall|psql|mariadb-dump|mysqldump)\b`)

// hasServerElsewhere reports whether the files show that another service, or another stack, is the database.
func (c Change) hasServerElsewhere(s ServiceChange, facts compose.Image) bool {
	own := s.service.App
	if slices.ContainsFunc(slices.Concat(own.Container.Command, own.Container.Args), clientProgram.MatchString) {
		return true
	}

	for _, other := range c.Project.Services {
		hasSameImage := repositoryOf(other.App.Image) == repositoryOf(own.Image)
		hasData := slices.ContainsFunc(dataFolders(other.App, facts), func(folder string) bool {
			_, mounted := locationOf(other.App, folder)
			return mounted
		})
		if !other.RunsNoServer(facts) && (hasSameImage || hasData) {
			return true
		}
	}
	return false
}

// dataFolders returns where the server of an image may have its data. PostgreSQL 18 has left the usual folder.
func dataFolders(a renderer.App, facts compose.Image) []string {
	if facts.IsPostgreSQL() {
		return []string{dataFolder(a, facts), "/var/lib/postgresql/data"}
	}
	return append([]string{"/var/lib/mysql"}, facts.Volumes...)
}

// isOfServer reports whether a well-known database has the same location at a folder.
func (c Change) isOfServer(at location, folder string) bool {
	return slices.ContainsFunc(c.Project.Services, func(other compose.Service) bool {
		its, _ := locationOf(other.App, folder)
		return other.Database && its.holder() == at.holder() && its.folder == at.folder
	})
}

// isProvenClient also looks into the anonymous volume that the service has got from its present image.
func (r reader) isProvenClient(ctx context.Context, s ServiceChange, facts compose.Image) bool {
	if !r.change.isClient(s, facts) {
		return false
	}
	now := r.deployed.now[s.service.App.Name]
	if now == nil || now.record == nil {
		return true
	}

	old := now.record.Config.load().App
	at, _ := locationOf(old, dataFolders(old, now.Facts)[0])
	if !at.isAnonymous() {
		return true
	}
	found, err := r.fileReader().findData(ctx, at)
	return err == nil && found == ""
}

// databaseOf returns what has written the data of a service that exists; zero for a client.
func (c Change) databaseOf(s ServiceChange) version.Database {
	if c.isClient(s, s.before.Facts) {
		return version.Database{}
	}
	return s.before.Facts.Database
}

// deciderFor returns the service whose arguments decide on a new build for s. A client follows the database that has the same image.
func (c Change) deciderFor(s ServiceChange) ServiceChange {
	for _, other := range c.Services {
		if other.before == nil || other.Removed() || other.Want.App.Image != s.Want.App.Image {
			continue
		}
		if facts := other.before.Facts; c.isClient(s, facts) && !c.isClient(other, facts) {
			return other
		}
	}
	return s
}
