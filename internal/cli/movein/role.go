package movein

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file guesses the purpose of a mounted folder from its path, its mount point and the image. Only an application's own data moves into a volume.
// Other folders stay on the server, because other programs or people use them.

// role is the purpose of a mounted folder.
type role int

const (
	applicationData role = iota // private to the application, such as its database
	userFiles                   // media, documents, backups and the like
	systemFiles                 // part of the server's operating system
	unclearRole
)

// roleClues holds the facts from which the role of a folder is guessed.
type roleClues struct {
	source, target, image string
	folder                string   // the project's folder
	names                 []string // the names of the project and the service
	hasDatabase           bool
}

var (
	systemSource   = regexp.MustCompile(`^/(|tmp|var|var/lib|var/tmp|var/log(/.*)?|boot)$`)
	wholeDisk      = regexp.MustCompile(`^(/home|/mnt|/media|/mnt/user)?/[^/]+$`)
	userFolderName = regexp.MustCompile(`(?i)/(media|movies|films|tv|(tv.?)?shows|series|anime|music|videos?|photos|pictures|(audio|e)?books|comics|podcasts|` +
		`recordings|downloads?|torrents|usenet|documents|backups?|dumps?|consume|import|export|watch|sync|share)$`)
	backupSource = regexp.MustCompile(`(?i)[/_-](backups?|dumps?)(/|$)`)
	dataTarget   = regexp.MustCompile(`^/(var/lib|bitnami|etc)/.|^/(prometheus|loki|alertmanager|app/data)$|/\.?(config|db|database|pgdata)$`)
	dataSource   = regexp.MustCompile(`(?i)/(app.?data|(docker.?)?volumes)/.`)
	dataImage    = regexp.MustCompile(`postgres|mariadb|mysql|mongo|influxdb|prometheus|victoria-|(elastic|open|meili)search|couchdb|clickhouse|vaultwarden`)
)

// role guesses the folder's role. The cases are ordered from the strongest evidence to the weakest.
func (c roleClues) role() role {
	_, isData := app.ServerDataPath(map[string]string{"type": "disk", "source": c.source}) // false for system paths such as /etc and /dev
	isInProject := within(c.source, c.folder)
	containsProject := within(c.folder, c.source)
	switch {
	case !isData && !isInProject, systemSource.MatchString(c.source):
		return systemFiles
	case containsProject, userFolderName.MatchString(c.target), backupSource.MatchString(c.source) && !isInProject:
		return userFiles
	case dataTarget.MatchString(c.target), compose.IsDatabaseImage(c.image), dataImage.MatchString(path.Base(c.image)):
		return applicationData
	case userFolderName.MatchString(c.source):
		return userFiles
	case isInProject, dataSource.MatchString(c.source), c.isNamedAfterApplication(), c.hasDatabase && !wholeDisk.MatchString(c.source):
		return applicationData
	}
	return unclearRole
}

// isNamedAfterApplication reports whether one of the last two elements of the source path contains the name of the project, the service or the image.
// Generic names such as "data" don't count.
func (c roleClues) isNamedAfterApplication() bool {
	program, _, _ := strings.Cut(path.Base(c.image), ":")

	// With a dash around each word, strings.Contains matches only whole words.
	words := func(text string) string {
		return "-" + invalidNameChars.ReplaceAllString(strings.ToLower(text), "-") + "-"
	}
	end := words(path.Base(path.Dir(c.source)) + "/" + path.Base(c.source))
	return slices.ContainsFunc(append([]string{program}, c.names...), func(name string) bool {
		isGeneric := slices.Contains([]string{"home", "srv", "mnt", "opt", "data", "storage", "nas"}, name) || userFolderName.MatchString("/"+name)
		return !isGeneric && strings.Contains(end, words(name))
	})
}
