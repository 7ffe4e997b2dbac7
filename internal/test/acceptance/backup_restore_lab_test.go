//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// oddFiles creates what a careless copy would change, and describeFiles prints that.
const (
	oddFiles = "cd /cache; echo row >rows; mkdir -m 2750 dir; ln rows dir/hard; ln -s ../rows dir/soft; chown -R 1234:77 .; chmod 700 .; " +
		"touch -d '2020-02-03 04:05' rows"
	describeFiles = "cd /cache; cat rows; stat -c '%N %u:%g %a %Y' . rows dir dir/*; stat -c %h rows"
)

func TestOfficialBackupSurvivesTheServer(t *testing.T) {
	example := strings.NewReplacer("rest:http://nas.example.net:8000/", newStage(t).restServer(), "30 3 * * *", "@every 9000h").
		Replace(mustShell(t, "cat ../../../examples/resources/homelabops_backup/resource.tf")) + "\n"
	s := privateStage(t)
	run := s.cli()
	run.w.Env = []string{"TF_VAR_backup_password=" + resticPassword}
	run.file("ledger/compose.yaml", ledger)
	run.file("shop/compose.yaml", `{services: {web: {image: "example/service:1", restart: always, volumes: [./config:/config]}}}`)
	run.file("shop/config/a.ini", "as in Git")
	config := func(restore string) string {
		s.onServer("storage", "create", "plain", "dir")
		return s.provider() + example + stack("ledger", backedUp(restore)) +
			stack("shop", `storage_pool = "plain"`, backedUp(restore, `max_pause = "5m"`)) + wikiWithDatabase(1, "", backedUp(restore))
	}
	run.apply(config(""))
	s.inside("shop-web", "echo changed >/config/a.ini; "+oddFiles)
	s.inside("wiki", oddFiles)
	want := map[[2]string]string{{"shop-web", "cat /config/a.ini"}: "changed"}
	for _, name := range []string{"shop-web", "wiki"} {
		want[[2]string{name, describeFiles}] = s.shows(name, describeFiles)
	}
	for _, name := range []string{"ledger-db", "pg"} {
		s.inside(name, psql(thousandRows))
		want[[2]string{name, psql("select count(*) from rows")}] = "1000"
	}
	s.backUp()
	s.isTidy()
	s.Delete(t)

	s = privateStage(t)
	began := time.Now()
	run.apply(config(latest))
	took := time.Since(began)
	for at, text := range want {
		s.prints(at[0], at[1], text)
	}
	t.Logf("one apply with the old state has brought back two stacks, an App and its upstream in %.1f minutes, and compared 2000 rows", took.Minutes())
	run.settled()
	s.isTidy()

	// With its data on the server, a new App ignores the backup.
	s.inside("pg", psql("insert into rows values (1001)"))
	out, err := run.w.Apply(t.Context(), "-replace=homelabops_app.wiki")
	run.expect(0, out, err)
	s.prints("pg", psql("select count(*) from rows"), "1001")
}

// TestOfficialBackupReturns has its repository in a folder of the server.
func TestOfficialBackupReturns(t *testing.T) {
	s, folder := newStage(t), serverFolder(t)
	run := s.cli()
	mustShell(t, "touch "+folder+"/photo.jpg")
	says(t, run.fails(s.provider()+offsite(folder)), `is no restic repository, and is not empty: it has "photo.jpg"`)
	mustShell(t, "rm "+folder+"/photo.jpg")
	s.backupReturns(run, folder)

	says(t, run.applies(s.provider()+offsite(folder)+`
data "homelabops_backups" "all" { backup = homelabops_backup.offsite.id }
locals { last = data.homelabops_backups.all.backups[0] }
output "last" { value = "${local.last.name} ${local.last.outcome} ${local.last.versions["shop-web"]} ${local.last.size > 0}" }
`), `last = "shop complete 2 true"`)
	s.prints(theAgent, "backup restic dump --host shop latest /backup/shop/shop-media/rows", "second")

	s.incus("storage", "volume", "delete", s.Pool(), "shop-db")
	config := func(name string, more ...string) string {
		return s.provider() + offsite(folder) + stackLike(name, "shop", backedUp(more...))
	}
	says(t, run.fails(config("shop", latest)), "Data from two moments may not fit together")
	s.incus("storage", "volume", "delete", s.Pool(), "shop-media")
	says(t, run.fails(config("shop")), "it would start without its data")
	says(t, run.fails(config("typo", latest)), `has no complete backup of "typo", only of ["shop"]`)
	run.destroy()
	if trusted := s.onServer("config", "trust", "list", "--format", "csv"); strings.Contains(trusted, s.project) {
		t.Errorf("a certificate is left:\n%s", trusted)
	}
	says(t, mustShell(t, "ls "+folder+"/snapshots | wc -l"), "2")
}

// backupReturns updates a stack during an upload, and returns to that backup. It leaves the backups "first" and "second".
func (s *stage) backupReturns(run *cli, repository string) {
	t := s.t
	run.file("shop/compose.yaml", twoVolumes)
	config := func(tag int, more ...string) string {
		return s.provider() + offsite(repository) + stack("shop", append(more, backedUp(), fmt.Sprintf("variables = { TAG = %d }", tag))...)
	}
	has := func(name, want string) {
		t.Helper()
		s.prints(name+"-db", "cat /cache/rows", want)
		s.prints(name+"-web", "cat /cache/rows", want)
	}
	write := func(row string) {
		s.inside("shop-db", "echo "+row+" >/cache/rows")
		s.inside("shop-web", "echo "+row+" >/cache/rows")
	}
	run.apply(config(1))
	write("first")
	s.duringUpload("shop", func() {
		run.settled()
		write("second")
		run.rollsBack(config(3), failedMigration)
		run.apply(config(2))
		has("shop", "second")
	})
	s.backUp()
	first := s.backups("shop")[1].ID
	write("third")

	back := fmt.Sprintf("restore_point = %q", app.BackupPoint(first))
	says(t, run.fails(config(2, back)), "has the data of docker.io/example/service:1")
	run.apply(config(1, back) + stackLike("copy", "shop", backedUp(`from = "shop"`, fmt.Sprintf("restore = %q", first))))
	has("shop", "first")
	has("copy", "first")
	run.settled()
	s.isTidy()
	run.apply(config(2, `restore_point = "shop-g1"`))
	has("shop", "third")
}

// TestOnHostBackupOnZFS takes a new project without a state for an empty server. On ZFS, a clone pins its snapshot.
func TestOnHostBackupOnZFS(t *testing.T) {
	host := lab.AttachHost(t)
	s, folder := newStageOn(t, host.Lab), host.Shell(t, "mktemp -d /var/tmp/repository-XXXXXX")
	const (
		file = `{volumes: {db: , media: }, services: {web: {image: "example/service:${TAG:-1}", restart: always, volumes: [db:/db, media:/cache],
  environment: {STANDIN_DATA: /db /cache, STANDIN_FAILS: 1}}}}`
		health = `health = { exec = { command = ["test", "-e", "/tmp/www"] }, ` + slowChecks + " }"
		slow   = "overrides = { web = { " + health + " } }"
		bad    = "variables = { TAG = 3 }"
		rows   = "cat /db/rows /cache/rows"
	)
	config := func(restore string, more ...string) string {
		return s.provider() + offsite(folder) + stack("shop", append(more, slow, backedUp(restore))...) + `resource "homelabops_app" "wiki" {
  name     = "wiki"
  type     = "generic-stateful"
  image    = "example/service:1"
  replicas = 1
  volumes  = { data = { path = "/cache" } }
` + strings.Join([]string{health, quickStack, backedUp(restore), "}\n"}, "\n")
	}
	run := s.cli()
	run.file("shop/compose.yaml", file)
	run.apply(config(""))
	s.inside("wiki", oddFiles)
	s.inside("shop-web", "echo first | tee /db/rows /cache/rows")
	s.backUp("wiki")
	s.duringUpload("shop", func() {
		s.inside("shop-web", "echo second | tee /db/rows /cache/rows")
		run.rollsBack(config("", bad), failedMigration)
	})
	s.prints("shop-web", rows, "second\nsecond")
	files := s.shows("wiki", describeFiles)
	t.Log("rolled back during an upload")

	s.incus("delete", "--force", theAgent, "wiki", "shop-web") // Both projects use one network, on which a name exists once.
	s = newStageOn(t, host.Lab)
	run, began := s.cli(), time.Now()
	run.file("shop/compose.yaml", file)
	run.apply(config(latest))
	t.Logf("one apply has brought back a stack and an App in %.1f minutes", time.Since(began).Minutes())
	s.prints("shop-web", rows+"; echo third >/db/rows", "first\nfirst")
	s.prints("wiki", describeFiles, files)
	says(t, run.fails(rehearsed(config(latest, bad))), "Error: Rehearsal failed", failedMigration)
	s.prints("shop-web", rows, "third\nfirst")
	t.Log("rehearsed")
	run.apply(config(latest, fmt.Sprintf("restore_point = %q", app.BackupPoint(s.backups("shop")[0].ID))))
	s.prints("shop-web", rows, "first\nfirst")
	s.isTidy()
	t.Log("returned to the backup")
}

// TestOfficialBackupsAreOfOneMoment takes two backups, or twenty with TORTURE=all.
func TestOfficialBackupsAreOfOneMoment(t *testing.T) {
	s, count := newStage(t), 2
	if sample.All() {
		count = 20
	}
	run, base := s.cli(), s.provider()+offsite(serverFolder(t))
	run.file("ledger/compose.yaml", ledger+ledgerWriter)
	run.file("reader/compose.yaml", ledger)
	run.apply(base + stack("ledger", backedUp()))
	var acknowledged []string
	for range count {
		acknowledged = slices.Insert(acknowledged, 0, s.shows("ledger-db", psql("select max(n) from rows")))
		s.backUp()
	}
	for n, one := range s.backups("ledger") {
		base += stackLike(fmt.Sprint("copy", n), "reader", backedUp(`from = "ledger"`, fmt.Sprintf("restore = %q", one.ID)))
	}
	run.write(base)
	out, err := run.w.Apply(t.Context(), "-parallelism=2")
	run.expect(0, out, err)
	for n, rows := range acknowledged {
		name := fmt.Sprint("copy", n, "-db")
		files := "select pg_ls_dir('/files')::int"
		s.prints(name, psql(fmt.Sprintf("select (select count(*) from (select generate_series(1, %s) except table rows) lost), "+
			"(select count(*) from (table rows except %s) bare), (select count(*) <= 1 from (%[2]s except table rows) ahead)", rows, files)), "0|0|t")
	}
	t.Logf("checked %d backups, which follow the rows %v", count, acknowledged)
}

const garage = `resource "homelabops_instance" "garage" {
  name    = "garage"
  node    = "m1"
  image   = "dxflrs/garage:v2.2.0"
  health  = { tcp = { port = 3900 } }
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
  files = { "/etc/garage.toml" = { content = <<-END
    metadata_dir = "/meta"
    data_dir = "/data"
    replication_factor = 1
    rpc_bind_addr = "127.0.0.1:3901"
    rpc_secret = "` + garageSecret + `"
    s3_api = { s3_region = "garage", api_bind_addr = "0.0.0.0:3900" }
  END
  } }
}
`

const garageKey, garageSecret = "GK0123456789abcdef01234567", "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// inside runs a command in an instance.
func (s *scene) inside(instance, command string) {
	s.t.Helper()
	_, err := s.Incus(s.t.Context(), "exec", instance, "--", "sh", "-ec", command)
	s.do(err)
}

// withGarage starts an S3 server on m1. It returns the configuration of that server and of a backup to it.
func (s *scene) withGarage(run *cli) string {
	s.t.Helper()
	base := s.block() + garage
	run.apply(base)
	s.inside("garage", "garage layout assign -z lab -c 1G $(garage node id -q | cut -c 1-16); garage layout apply --version 1; garage bucket create homelab;"+
		"garage key import --yes "+garageKey+" "+garageSecret+"; garage bucket allow --read --write homelab --key "+garageKey)
	return base + strings.Replace(offsite("s3:http://${homelabops_instance.garage.ipv4}:3900/homelab",
		`environment = { AWS_DEFAULT_REGION = "garage" }`, "keep = { last = 1 }"),
		"secrets_wo = {", fmt.Sprintf("secrets_wo = { AWS_ACCESS_KEY_ID = %q, AWS_SECRET_ACCESS_KEY = %q,", garageKey, garageSecret), 1)
}

// TestOfficialBackupOfAClusterToS3 also restores on another node.
func TestOfficialBackupOfAClusterToS3(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", twoVolumes)
	base := s.withGarage(run)

	base += stack("shop", `node = "m2"`, backedUp(`drill_every = "30d"`))
	run.apply(base)
	s.inside("shop-web", "echo old >/cache/rows")
	s.inside(theAgent+"-m2", "backup now; backup restic rewrite --forget --new-time "+longAgo)
	s.inside("shop-web", "echo new >/cache/rows")
	s.inside(theAgent+"-m2", "backup now")
	s.inside(theAgent+"-m3", "backup now 2>&1 | grep 'nothing uses'; test $(backup restic list snapshots | wc -l) = 1")
	says(t, run.applies(base+stackLike("copy", "shop", `node = "m3"`, backedUp(latest, `from = "shop"`))), "Drill passed")
	s.inside("copy-web", "grep new /cache/rows")
	run.settled()
	says(t, run.fails(strings.Replace(base, quickStack, rehearsed(quickStack)+"\nvariables = { TAG = 3 }", 1)), "Error: Rehearsal failed", failedMigration)
}
