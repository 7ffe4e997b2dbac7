package life

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file covers major upgrades of PostgreSQL. The database image contains the same test application as all other images, but sets the environment
// variables of the official PostgreSQL image, so that the provider treats it as a database.

// DatabasePath is the value of PGDATA.
const DatabasePath = "/tables"

const (
	postgres   = "life/postgres"
	database   = "store" // the name of the database service
	firstMajor = "15"
)

// flawByMajor lists the tags of the database image, and when each of them fails its health checks.
var flawByMajor = map[string]Flaw{firstMajor: Sound, "16": Sound, "17": Broken, "18": Sound}

// Variables returns the image's environment variables, by which the provider recognizes PostgreSQL. It returns nil for other images.
func (b Build) Variables() map[string]string {
	if b.Repository != postgres {
		return nil
	}
	return map[string]string{"PGDATA": DatabasePath, "PG_MAJOR": b.Version}
}

func (l *life) releaseDatabases() {
	for _, major := range slices.Sorted(maps.Keys(flawByMajor)) {
		l.server.Release(Build{Repository: postgres, Tag: major, Version: major, Flaw: flawByMajor[major]})
	}
	l.acceptedMajor[postgres], _ = strconv.Atoi(firstMajor)
}

// database returns the workload's PostgreSQL service, or nil.
func (w *workload) database() *service {
	if at := slices.IndexFunc(w.services, func(s service) bool { return s.repository == postgres }); at >= 0 {
		return &w.services[at]
	}
	return nil
}

// changeMajor is an edit that switches the database to another major version. It may also attempt a downgrade or omit upgrade_to, both of which the plan
// must reject.
func changeMajor(l *life, w *workload) string {
	s := w.database()
	major := pick(l, slices.Sorted(maps.Keys(flawByMajor))...)
	if s == nil || s.tag == major || !l.Upgrades {
		return ""
	}

	s.tag = major
	if l.oneIn(4) {
		return "its database gets version " + major + " without upgrade_to"
	}
	w.upgradeTo = major
	number, _ := strconv.Atoi(major)
	l.acceptedMajor[postgres] = max(l.acceptedMajor[postgres], number)
	return fmt.Sprintf("its database is upgraded to version %s (%s)", major, flawByMajor[major])
}

// adviceOnMajor extracts from an error the major version that wrote the data. The data may come from a backup or from a killed upgrade.
var adviceOnMajor = regexp.MustCompile(`the data is from (?:PostgreSQL )?(\d+)\b`)

// checkDatabaseNotRestarted checks that a successful update does not restart the database if the plan promised to leave it running. Runs with -replace
// are skipped, because the provider cannot tell at plan time that Terraform will replace the resource instead of updating it.
func (l *life) checkDatabaseNotRestarted(c Command, run Run, before, after observation) {
	promise := regexp.MustCompile(`It leaves [^.]*\b` + database + `\b[^.]* running`)
	promised := slices.ContainsFunc(run.Planned, func(m Message) bool { return promise.MatchString(m.Text) })
	if !promised || c.Replace != "" || run.Killed || run.failed() || l.interrupted["books"] {
		return
	}

	for _, old := range before.instances {
		restarted := func(i incus.Instance) bool { return i.Name == old.Name && !i.LastUsedAt.Equal(old.LastUsedAt) }
		if old.Config[app.KeyService] == database && slices.ContainsFunc(after.instances, restarted) {
			l.t.Errorf("%s was restarted, although the plan leaves it running", old.Name)
		}
	}
}
