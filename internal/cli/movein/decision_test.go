package movein

import (
	"path"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// parseMounts reads "STACK SOURCE TRAITS…", separated by commas. The project of a stack is in /srv/STACK.
func parseMounts(text string) (all []mountInfo) {
	contents := map[string]content{"empty": emptyFolder, "missing": missingFolder, "file": notFolder, "unreadable": unreadableFolder}
	roles := map[string]role{"users": userFiles, "system": systemFiles, "unclear": unclearRole}
	for one := range strings.SplitSeq(text, ",") {
		words := strings.Fields(one)
		u := mountInfo{stack: words[0], service: "web", Mount: compose.Mount{Source: words[1]}, serverPath: absolute("/srv/"+words[0], words[1])}
		if !strings.Contains(u.Source, "/") {
			u.Kind = compose.VolumeMount
			u.serverPath = path.Join("/docker", u.Source)
		}

		for _, trait := range words[2:] {
			u.content += contents[trait]
			u.role += roles[trait]
			switch trait {
			case "ro":
				u.ReadOnly = true
			case "small":
				u.isCopyable = true
			case "external":
				u.Kind = compose.ExternalMount
			case "unknown":
				u.serverPath = ""
			case "database":
				u.isDatabase = true
			case "stackless":
				u.service = ""
			}
		}
		all = append(all, u)
	}
	return all
}

func TestWhatBecomesOfTheFirstMount(t *testing.T) {
	for uses, want := range map[string]string{
		"a db":                       "imported",
		"a db ro":                    "imported",
		"a db missing":               "imported",
		"a db empty":                 "starts empty",
		"a db empty external":        "imported",
		"a db unknown":               "not found",
		"a db, a db, b other":        "imported",
		"a db, b /docker":            "imported",
		"a db, b db":                 "stays stack b mounts /docker/db",
		"a db, b /docker/db/logs ro": "stays stack b mounts /docker/db/logs",

		"a ./data small":                    "imported",
		"a ./data unreadable":               "imported",
		"a ./data ro small, a ./data small": "imported",
		"a ./data empty small":              "starts empty",
		"a ./data missing small":            "starts empty",
		"a ../data missing":                 "stays it has no files",
		"a ./data, a ./data/db":             "adopted /srv/a/data",
		"a ./data/db, a ./data":             "adopted /srv/a/data",
		"a ./data, b ../a/data ro":          "stays stack b mounts /srv/a/data",
		"a ./site ro small":                 "copied",
		"a ./site ro":                       "stays it is mounted read-only",
		"a ./site ro small, a ./site/x ro":  "stays it is mounted read-only",
		"a ./music ro small users":          "stays it is mounted read-only",

		"a ./x.db file small":                      "copied",
		"a ./x.db file":                            "stays it is no folder",
		"a ./x.db file small, b ../a/x.db file":    "stays stack b mounts /srv/a/x.db",
		"a ./x file ro small, a ./data, a /srv ro": "copied",
		"a ./c/x file ro small, a ./c":             "adopted /srv/a/c",
		"a ./x file ro small, a ./data, b /srv ro": "copied",

		"a /x":                                  "adopted /x",
		"a /x missing":                          "adopted /x",
		"a /x, b / system, b db unknown, b /xy": "adopted /x",
		"a /x empty":                            "stays it is empty",
		"a /s/a/db empty database":              "adopted /s/a",
		"a /s/a/db empty database, a /s/a/files, a /s/a/x ro, b /s/a/b users, a /s/b users": "adopted /s/a",
		"a /s/a/db empty database, a /s/a/db/x empty":                                       "adopted /s/a",
		"a /s/a/db empty database, a /s/a/films users":                                      "stays it is empty",
		"a /s/a/db empty database, a /s/a/other empty database":                             "stays it is empty",
		"a /s/a/db empty":            "stays it is empty",
		"a /s/db empty database":     "stays it is empty",
		"a /db empty database":       "stays it is empty",
		"a /x system":                "stays it belongs to the system",
		"a /x unclear, a /x/db":      "stays it may have your own files",
		"a /x, a /x/films users":     "stays it seems to have your own files",
		"a /x/db, b /x ro":           "adopted /x/db",
		"a /x/db, b /x":              "stays stack b mounts /x",
		"a /x/db, a /x, b /x ro":     "stays stack b mounts /x",
		"a /x/films users, b /x ro":  "stays it seems to have your own files",
		"a /x/db, a /x ro, b /y":     "stays it is in /x, which is mounted read-only",
		"a /x/db database, a /x ro":  "adopted /x/db",
		"a /x/own, a /x ro, b /x/db": "adopted /x/own",
		"a /x ro, b /x/db":           "stays stack b mounts /x/db",
		"a /x/db, a /x ro":           "stays it is in /x, which is mounted read-only",
		"a /x/db, a /x, b /x/other":  "stays it is in /x, which is shared with another stack",
	} {
		all := parseMounts(uses)
		f := decide(all[0], all)
		if got := strings.TrimSpace(string(f.action) + " " + f.folder + f.why); got != want {
			t.Errorf("%s: got %q, want %q", uses, got, want)
		}
	}
}

func TestWhoseDataTheFirstMountNoLongerSees(t *testing.T) {
	for uses, want := range map[string]string{
		"b /x ro, a /x/db, c /x/c, d /y": "a c",
		"b /srv ro, a ./data":            "a",
		"a /x, a /x/db":                  "",
		"b /x, a /x/db":                  "",
		"b /x ro, a /x":                  "",
		"b /x ro, a /x/db empty":         "",
		"b /x ro, a /x/db stackless":     "",
	} {
		all := parseMounts(uses)
		if got := strings.Join(movedOutOf(all[0], all), " "); got != want {
			t.Errorf("%s: got %q, want %q", uses, got, want)
		}
	}
}

func TestWhatAFolderIsFor(t *testing.T) {
	for mount, want := range map[string]role{
		"/tank/My Data:/var/lib/influxdb2:x":   applicationData,
		"/tank/a:/config:x":                    applicationData,
		"/tank/a:/data:redis":                  applicationData,
		"/tank/a:/tsdb:prom/prometheus":        applicationData,
		"/srv/home/uploads:/a:x":               applicationData,
		"/tank/appdata/a:/a:x":                 applicationData,
		"/tank/gitea/data:/data:gitea/gitea":   applicationData,
		"/tank/a:/data:sqlite":                 applicationData,
		"/var/lib/docker/volumes/a/_data:/a:x": applicationData,
		"/home/me:/data:sqlite":                unclearRole,
		"/mnt/data:/data:x":                    unclearRole,
		"/tank/a:/backups:postgres":            userFiles,
		"/nas/backups/a:/db:mysql-backup":      userFiles,
		"/tank/Books:/a:sqlite":                userFiles,
		"/srv/home:/config:x":                  userFiles,
		"/etc/a:/config:x":                     systemFiles,
		"/var/log/a:/logs:a":                   systemFiles,
	} {
		parts := strings.Split(mount, ":")
		c := roleClues{source: parts[0], target: parts[1], image: parts[2], folder: "/srv/home", names: []string{"home"}, hasDatabase: parts[2] == "sqlite"}
		if got := c.role(); got != want {
			t.Errorf("%s: got role %d, want %d", mount, got, want)
		}
	}
}
