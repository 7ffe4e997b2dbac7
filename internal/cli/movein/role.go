package movein

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// role is the purpose of a folder. Only the data of an application moves into a volume: other programs and people use the other folders.
type role int

const (
	applicationData role = iota
	usersFiles
	systemFiles
	unclear
)

// clues holds the facts from which the role of a folder is guessed.
type clues struct {
	source, target, image string
	folder                string   // of the project
	names                 []string // of the project and the service
	hasDatabase           bool
}

var (
	systemSource = regexp.MustCompile(`^/(|tmp|var|var/lib|var/tmp|var/log(/.*)?|boot)$`)
	wholeDisk    = regexp.MustCompile(`^(/home|/mnt|/media|/mnt/user)?/[^/]+$`)
	usersName    = regexp.MustCompile(`(?i)/(media|movies|films|tv|(tv.?)?shows|series|anime|music|videos?|photos|pictures|(audio|e)?books|comics|podcasts|` +
		`recordings|downloads?|torrents|usenet|documents|backups?|dumps?|consume|import|export|watch|sync|share)$`)
	backupSource = regexp.MustCompile(`(?i)[/_-](backups?|dumps?)(/|$)`)
	dataTarget   = regexp.MustCompile(`^/(var/lib|bitnami|etc)/.|^/(prometheus|loki|alertmanager|app/data)$|/\.?(config|db|database|pgdata)$`)
	dataSource   = regexp.MustCompile(`(?i)/(app.?data|(docker.?)?volumes)/.`)
	dataImage    = regexp.MustCompile(`postgres|mariadb|mysql|mongo|influxdb|prometheus|victoria-|(elastic|open|meili)search|couchdb|clickhouse|vaultwarden`)
)

func (c clues) role() role {
	_, isData := app.ServerData(map[string]string{"type": "disk", "source": c.source})
	isOwn := within(c.source, c.folder)
	switch {
	case !isData && !isOwn, systemSource.MatchString(c.source):
		return systemFiles
	case within(c.folder, c.source), usersName.MatchString(c.target), backupSource.MatchString(c.source) && !isOwn:
		return usersFiles
	case dataTarget.MatchString(c.target), compose.IsDatabaseImage(c.image), dataImage.MatchString(path.Base(c.image)):
		return applicationData
	case usersName.MatchString(c.source):
		return usersFiles
	case isOwn, dataSource.MatchString(c.source), c.namesApplication(), c.hasDatabase && !wholeDisk.MatchString(c.source):
		return applicationData
	}
	return unclear
}

// namesApplication reports whether one of the last two parts of the source is named after the project, the service or the image.
func (c clues) namesApplication() bool {
	program, _, _ := strings.Cut(path.Base(c.image), ":")
	words := func(text string) string { return "-" + notInName.ReplaceAllString(strings.ToLower(text), "-") + "-" }
	end := words(path.Base(path.Dir(c.source)) + "/" + path.Base(c.source))
	return slices.ContainsFunc(append([]string{program}, c.names...), func(name string) bool {
		isOfAnyServer := slices.Contains([]string{"home", "srv", "mnt", "opt", "data", "storage", "nas"}, name) || usersName.MatchString("/"+name)
		return !isOfAnyServer && strings.Contains(end, words(name))
	})
}
