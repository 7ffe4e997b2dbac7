//go:build lab

package acceptance_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// TestOfficialBackupInARestrictedProject has PostgreSQL as an App of its own, and an instance whose tag moves after the backup.
func TestOfficialBackupInARestrictedProject(t *testing.T) {
	outside := newStage(t)
	repository := outside.restServer()
	s := newStageOn(t, outside.Lab)
	tag := newMovingTag(t)
	publish := func(release string) {
		images := officialDirectories()
		images["example/service:latest"] = filepath.Join(images["example/service:1"], release)
		tag.now.Store(&registry.Registry{Images: images})
	}
	pair := func(suffix, ofDB, ofBox string) string {
		return fmt.Sprintf(`resource "homelabops_app" "db%[1]s" {
  name     = "db%[1]s"
  type     = "postgres"
  image    = "postgres:17.6"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data" } }
  rollout  = { min_healthy_time = "1s", settle_time = "0s" }
  secrets_wo = { superuser = "secret" }
  secrets_wo_version = 1
  %[2]s
}
resource "homelabops_instance" "box%[1]s" {
  name    = "box%[1]s"
  image   = "%[4]s/example/service:latest"
  volumes = { data = { path = "/cache" } }
  config  = { "security.idmap.isolated" = "${%[1]q == ""}" }
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
  %[3]s
}
`, suffix, ofDB, ofBox, tag.address)
	}
	s.onServer("project", "set", s.project, "restricted=true", "restricted.snapshots=allow", "restricted.devices.proxy=allow")
	run, base := s.cli(), s.provider()+offsite(repository)
	says(t, run.fails(base), "Set lock_project")
	base = strings.Replace(base, "  project =", fmt.Sprintf("  lock_project = %q\n  project =", s.project), 1)
	publish("")
	run.apply(base + pair("", backedUp(`drill_every = "1h"`), backedUp()))
	s.inside("db", psql(thousandRows))
	s.inside("box", oddFiles)
	s.backUp()

	publish("2")
	s.incus("stop", theAgent) // the apply repairs it
	copies := pair("2", backedUp(latest, `from = "db"`), backedUp(latest, `from = "box"`))
	says(t, run.applies(base+pair("", backedUp(`drill_every = "1h"`), backedUp())+copies), "Drill passed")
	s.prints("db2", psql("select count(*) from rows"), "1000")
	s.prints("box2", "cat /tmp/www/release; "+describeFiles, "1\n"+s.shows("box", describeFiles))

	s.inside("db", psql("drop table rows"))
	run.apply(base + pair("", backedUp()+fmt.Sprintf("\nrestore_point = %q", app.BackupPoint(s.backups("db")[0].ID)), ""))
	s.prints("db", psql("select count(*) from rows"), "1000")
	says(t, fmt.Sprint(s.tryBackup("box")), `doesn't back up "box". It has: db`)
	run.settled()
	s.isTidy()
}
