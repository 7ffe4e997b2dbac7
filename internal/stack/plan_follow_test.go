package stack

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
)

func TestWhichMovedTagIsFollowed(t *testing.T) {
	const (
		alone   = "services: {web: {image: example/web}, twin: {image: example/web}, clock: {image: example/clock}}"
		hasData = "services: {web: {image: example/web}, db: {image: example/db, volumes: [/data]}}"
		joins   = "services: {web: {image: example/web, networks: [edge]}}\nnetworks: {edge: {name: edge}}"
	)
	to := func(version string) func(*follow.Record) {
		return func(r *follow.Record) { r.Latest.Version = version }
	}
	stopsWeb := func(a *Arguments) { a.Overrides = map[string]Override{"web": {Stopped: true}} }
	rolledBack := func(r *follow.Record) { r.Reject(r.Latest.Digest, "") }
	for _, c := range []struct {
		what, file, edited string
		tag                func(*follow.Record)
		argument           func(*Arguments)
		database           string // the MariaDB that web runs
		want, held         string
	}{
		{what: "a new minor version", file: hasData, tag: to("1.1.0"), want: "web"},
		{what: "all services of an image", file: alone, tag: to("1.1.0"), want: "twin web"},
		{what: "a major version without data", file: alone, tag: to("2.0.0"), want: "twin web"},
		{what: "a major version beside the data of another service", file: hasData, tag: to("2.0.0"), held: "major version"},
		{what: "a major version on a shared network", file: joins, tag: to("2.0.0"), held: "major version"},
		{what: "a major version for a service that is removed", file: hasData, edited: strings.Replace(hasData, "web: {image: example/web}, ", "", 1),
			tag: to("2.0.0")},
		{what: "a major version that the user has accepted", file: hasData, tag: to("2.0.0"), want: "web",
			argument: func(a *Arguments) { a.Overrides = map[string]Override{"web": {Version: "2"}} }},
		{what: "a major version beside a removal", file: alone, edited: strings.Replace(alone, ", clock: {image: example/clock}", "", 1),
			tag: to("2.0.0"), want: "twin web"},
		{what: "a new service with that image", file: hasData, edited: strings.Replace(hasData, "db:", "new: {image: example/web}, db:", 1),
			tag: to("1.1.0"), want: "new web"},
		{what: "another major version of a database", file: alone, tag: to("1.1.0"), database: "11.4.5", held: "the data is from 11.4.5"},
		{what: "a major version of an image with a database", file: alone, tag: to("2.0.0"), database: "11.8.1", held: "major version"},
		{what: "a tag that has not moved", file: hasData, tag: func(r *follow.Record) { r.Latest = r.Running }},
		{what: "a build that was rolled back", file: hasData, tag: rolledBack, held: "was rolled back"},
		{what: "that build on request", file: hasData, tag: rolledBack, argument: func(a *Arguments) { a.Follow.Retry = "today" }, want: "web"},
		{what: "without follow_tags", file: hasData, tag: to("1.1.0"), argument: func(a *Arguments) { a.FollowTags = false }},
		{what: "for a stopped service", file: hasData, tag: to("1.1.0"), argument: stopsWeb},
		{what: "for the twin of a stopped service", file: alone, tag: to("1.1.0"), argument: stopsWeb, want: "twin"},
		{what: "in a return to a restore point", file: hasData, tag: to("1.1.0"), argument: returns},
	} {
		follows := func(a *Arguments) { a.FollowTags = true }
		known := applied(draftOf(t, c.file, follows))
		record := &follow.Record{Running: follow.Build{Digest: "sha256:a", Version: "1.0.0"}, Latest: follow.Build{Digest: "sha256:b", Version: "1.0.1"}}
		c.tag(record)
		if c.database != "" {
			known.Services["shop-web"].ImageInfo.Database = version.Database{Software: "MariaDB", Version: c.database}
			record.Latest.Database = &version.Database{Software: "MariaDB", Version: "11.8.2"}
		}
		known.ImageTags = map[string]*follow.Record{known.Services["shop-web"].Image: record}

		change := draftOf(t, cmp.Or(c.edited, c.file), follows, c.argument).Plan(&Prior{Applied: true}, known)

		var updated []string
		for _, s := range change.Services {
			if s.Want.Expected.Digest == record.Latest.Digest {
				updated = append(updated, s.Name)
			}
		}
		slices.Sort(updated)
		warnings := fmt.Sprint(change.Warnings)
		if strings.Join(updated, " ") != c.want || !strings.Contains(warnings, c.held) || (len(change.Warnings) > 0) != (c.held != "") {
			t.Errorf("%s: it updates %q, and warns %s", c.what, updated, warnings)
		}
		byUser := strings.Contains(c.want, "new")
		if change.Unattended != (c.want != "" && !byUser) {
			t.Errorf("%s: it is unattended: %t", c.what, change.Unattended)
		}
	}
}

func TestWhenAMovedTagUpgradesPostgreSQL(t *testing.T) {
	for _, c := range []struct {
		what, data, upgradeTo string
		from, to              string // the versions of the image, whose latest build has PostgreSQL 18
		held                  string
	}{
		{what: "with upgrade_to", data: "17", upgradeTo: "18", from: "17.6", to: "18.1"},
		{what: "without it", data: "17", from: "17.6", to: "18.1", held: `set overrides = { "db" = { upgrade_to = "18" } }`},
		{what: "with that of an earlier upgrade", data: "17", upgradeTo: "17", from: "17.6", to: "18.1", held: `upgrade_to = "18"`},
		{what: "a minor version after the upgrade", data: "18", upgradeTo: "18", from: "18.0", to: "18.1"},
		{what: "a major version of the image after the upgrade", data: "18", upgradeTo: "18", from: "1.0.0", to: "2.0.0", held: "major version"},
		{what: "data of a later version", data: "19", upgradeTo: "18", from: "1.0.0", to: "1.1.0", held: "the data is from 19"},
	} {
		draft := draftOf(t, "services: {db: {image: example/db, volumes: [/data]}}", func(a *Arguments) {
			a.FollowTags = true
			a.Overrides = map[string]Override{"db": {UpgradeTo: c.upgradeTo}}
		})
		known := applied(draft)
		db := known.Services["shop-db"]
		db.ImageInfo = postgres(c.data)
		latest := follow.Build{Digest: "sha256:b", Version: c.to, Database: new(postgres("18").Database)}
		known.ImageTags = map[string]*follow.Record{db.Image: {Running: follow.Build{Digest: "sha256:a", Version: c.from}, Latest: latest}}

		change := draft.Plan(&Prior{Applied: true}, known)

		updated := change.Services[0].Want.Expected.Digest == latest.Digest
		warnings := strings.Join(mapSlice(change.Warnings, func(one app.Warning) string { return one.Text }), " ")
		if updated != (c.held == "") || !strings.Contains(warnings, c.held) {
			t.Errorf("%s: it is updated: %t, and warns %q", c.what, updated, warnings)
		}
	}
}
