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

// This file has the edit and the rules for a PostgreSQL. Its builds are the same software as all others, with the variables of that image.

// DatabasePath is the value of PGDATA.
const DatabasePath = "/tables"

const (
	postgres   = "life/postgres"
	database   = "store" // the name of the service
	firstMajor = "15"
)

// majors are the tags of postgres.
var majors = map[string]Flaw{firstMajor: Sound, "16": Sound, "17": Broken, "18": Sound}

// Variables returns those that tell the provider what the software is.
func (b Build) Variables() map[string]string {
	if b.Repository != postgres {
		return nil
	}
	return map[string]string{"PGDATA": DatabasePath, "PG_MAJOR": b.Version}
}

func (l *life) releaseDatabases() {
	for _, major := range slices.Sorted(maps.Keys(majors)) {
		l.server.Release(Build{Repository: postgres, Tag: major, Version: major, Flaw: majors[major]})
	}
	l.accepted[postgres], _ = strconv.Atoi(firstMajor)
}

// database returns nil if the workload has none.
func (w *workload) database() *service {
	if at := slices.IndexFunc(w.services, func(s service) bool { return s.repository == postgres }); at >= 0 {
		return &w.services[at]
	}
	return nil
}

// changeMajor may also ask for a downgrade, or forget the consent. The plan must refuse both.
func changeMajor(l *life, w *workload) string {
	s := w.database()
	major := pick(l, slices.Sorted(maps.Keys(majors))...)
	if s == nil || s.tag == major || !l.Upgrades {
		return ""
	}

	s.tag = major
	if l.oneIn(4) {
		return "its database gets version " + major + " without upgrade_to"
	}
	w.upgradeTo = major
	number, _ := strconv.Atoi(major)
	l.accepted[postgres] = max(l.accepted[postgres], number)
	return fmt.Sprintf("its database is upgraded to version %s (%s)", major, majors[major])
}

// adviceOnMajor names the version of the data, which may be that of a backup or of a killed upgrade.
var adviceOnMajor = regexp.MustCompile(`the data is from (?:PostgreSQL )?(\d+)\b`)

// databaseKeepsRunning: an update that leaves a database running by its plan, and succeeds, doesn't start it again.
// A plan can't tell that -replace takes the place of its update.
func (l *life) databaseKeepsRunning(c Command, run Run, before, after sight) {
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
