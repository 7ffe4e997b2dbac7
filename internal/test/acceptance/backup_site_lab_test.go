//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

const sitePostgres = "postgres/17.12"

// newBackedUpSite returns a site with a schedule, whose floating address also routes to the database.
func newBackedUpSite(t *testing.T, repository, schedule string) *site {
	t.Helper()
	s := newSiteWith(t, repository, "postgres/trixie", "haproxy/trixie")
	s.choose("1.0.0", sitePostgres)
	s.change(`"15 * * * *"`, strconv.Quote(schedule))
	s.change("{ web = { app = homelabops_app.web.id } }", "{ web = { app = homelabops_app.web.id }, db = { app = module.pg.id } }")
	s.change("frontends = [", `frontends = [{ name = "db", port = 5432, mode = "tcp", upstream = "db", upstream_port = 5432 }, `)
	s.change("[{ listen = 80 }]", "[{ listen = 80 }, { listen = 5432 }]")
	return s
}

func (s *site) change(from, to string) {
	s.t.Helper()
	if !strings.Contains(s.example, from) {
		s.t.Fatalf("the example lacks %q", from)
	}
	s.example = strings.Replace(s.example, from, to, 1)
}

// appliesWith sets variables of the example, such as `restore = "latest"`, and applies it.
func (s *site) appliesWith(variables ...string) string {
	s.t.Helper()
	s.run.file("more.auto.tfvars", strings.Join(variables, "\n")+"\n")
	return s.run.applies(s.example)
}

func (s *site) dsn() string {
	return "postgres://shop:owner-6f1d@" + s.address + "/shop?sslmode=disable"
}

// agentSays runs a command of the backup's agent on the first node.
func (s *scene) agentSays(words ...string) string {
	s.t.Helper()
	return s.Exec(s.t, s.project, theAgent+"-m1", append([]string{"backup"}, words...)...)
}

// backupsOf returns the complete backups of an App, newest first.
func (s *scene) backupsOf(owner string) (all []backup.Snapshot) {
	s.t.Helper()
	s.do(json.Unmarshal([]byte(s.agentSays("list")), &all))
	return slices.DeleteFunc(all, func(one backup.Snapshot) bool { return one.Owner != owner || !one.Complete })
}

func (s *site) memberOn(node string) string {
	return s.list("list", "^pg-db-", "location="+node, "--columns", "n")
}

// switchOverTo makes the member on a node the primary.
func (s *site) switchOverTo(node string) {
	member := s.memberOn(node)
	s.Exec(s.t, s.project, member, "patronictl", "-c", "/etc/patroni", "failover", "--force", "--candidate", member)
}

// TestTortureOfficialBackupsOfTheSiteUnderLoad takes ten scheduled backups. A switchover hits the third one, and the loss of the primary's node the
// sixth. That node is off at the time of the seventh.
func TestTortureOfficialBackupsOfTheSiteUnderLoad(t *testing.T) {
	const minutes = 10
	s := newBackedUpSite(t, newStage(t).restServer(), "* * * * *")
	s.appliesWith()
	client := startWriter(t, s.dsn())

	first := time.Now().Add(20 * time.Second).Truncate(time.Minute).Add(time.Minute)
	until := func(minute, second int) {
		time.Sleep(time.Until(first.Add(time.Duration(minute)*time.Minute + time.Duration(second)*time.Second)))
	}
	events := map[int]func(){
		2: func() {
			until(2, 1)
			s.switchOverTo("m3")
		},
		5: func() {
			until(5, 3)
			s.do(s.PowerOff(t.Context(), "m3"))
		},
		6: func() {
			until(6, 25)
			s.endFault("m3")
		},
	}

	until(0, -5)
	client.reset()
	for minute := range minutes {
		if event := events[minute]; event != nil {
			event()
		}
		until(minute+1, -5)
		t.Logf("minute %d, with an event: %t: the longest stall was %.2f s", minute, events[minute] != nil, client.reset().Seconds())
	}
	client.check(t, "the live database")

	taken := slices.DeleteFunc(s.backupsOf("pg-db"), func(one backup.Snapshot) bool {
		return one.Time.Before(first) || one.Time.After(first.Add(minutes*time.Minute))
	})
	if len(taken) != minutes {
		t.Errorf("%d backups exist, want %d: %v", len(taken), minutes, taken)
	}
	s.change(`"* * * * *"`, `"@every 9000h"`)
	for _, one := range taken {
		s.hasAllRowsIn(one, client)
	}
	t.Log("torture: runs=1")
}

const copyOfTheSite = `
resource "homelabops_app" "copy" {
  name      = "copy-%[1]s"
  type      = "postgres"
  image     = var.images.postgres
  replicas  = 1
  network   = homelabops_network.site.name
  upstreams = { dcs = { app = "pg-dcs" } }
  volumes   = { data = { path = "/var/lib/postgresql/data", retain = false, local = true, local_reason = "a copy" } }
  backup    = { to = homelabops_backup.offsite.id, from = "pg-db", restore = %[1]q }
  rollout   = { min_healthy_time = "0s" }

  secrets_wo         = { superuser = "copy-6f1d", replication = "copy-7a2e" }
  secrets_wo_version = 1
}
`

// hasAllRowsIn restores a backup beside the site. It fails if that lacks a row that was acknowledged before the backup began.
func (s *site) hasAllRowsIn(one backup.Snapshot, client *writer) {
	var manifest backup.Manifest
	s.do(json.Unmarshal([]byte(s.agentSays("manifest", one.ID, one.Owner)), &manifest))
	s.run.apply(s.example + fmt.Sprintf(copyOfTheSite, one.ID))

	const script = `PGPASSWORD=copy-6f1d psql -h 127.0.0.1 -U postgres -XAtc "select n from numbers" shop`
	rows := map[string]bool{}
	for _, row := range strings.Fields(s.Exec(s.t, s.project, "copy-"+one.ID, "sh", "-c", script)) {
		rows[row] = true
	}

	wanted := client.before(manifest.Time)
	missing := slices.DeleteFunc(slices.Clone(wanted), func(n int) bool { return rows[strconv.Itoa(n)] })
	s.t.Logf("backup %s of %s lacks %d of %d rows", one.ID, manifest.Time.Format(time.TimeOnly), len(missing), len(wanted))
	if len(missing) > 0 || len(wanted) == 0 {
		s.t.Errorf("backup %s lacks the acknowledged rows %v", one.ID, missing)
	}
}

// orders returns the statements that create a table of about 10 MB, or of 1 GB with TORTURE=all. Each one ends within the time limit of a command.
func orders() (statements []string, rows string) {
	batch, batches := 60_000, 1
	if sample.All() {
		batch, batches = 600_000, 10
	}

	insert := fmt.Sprintf("insert into orders select n, md5(random()::text) || md5(random()::text) || md5(random()::text) || md5(random()::text) "+
		"from generate_series(1, %d) as n", batch)
	statements = append([]string{"create table orders (n int, text text)"}, slices.Repeat([]string{insert}, batches)...)
	return statements, strconv.Itoa(batch * batches)
}

const changedPasswords = `passwords = { superuser = "super-6f1d", replication = "replication-7a2e", restapi = "restapi-7a2e", owner = "owner-7a2e" }`

func TestOfficialSiteReturnsToABackupAndOutlivesAllItsNodes(t *testing.T) {
	repository := newStage(t).restServer()
	create, rows := orders()
	const count = "select count(*) from orders"

	t.Run("a dropped table", func(t *testing.T) {
		s := newBackedUpSite(t, repository, "@every 9000h")
		s.change(`database     = "shop"`, "database = \"shop\"\nttl = \"40s\"\npostgresql = { max_connections = 200 }")
		s.appliesWith()
		for _, statement := range create {
			s.sql(statement)
		}
		t.Log("the database has", s.sql("select pg_size_pretty(pg_database_size('shop'))"))
		says(t, s.sql("select rolsuper::text from pg_roles where rolname = 'shop'"), "false")

		client := startWriter(t, s.dsn())
		s.agentSays("now")
		s.sql("drop table orders; create table later (n int)")
		returnsTo := func(point string) string {
			client.reset()
			began := time.Now()
			out := s.appliesWith(fmt.Sprintf("restore_point = %q", point))
			s.timed("the apply with "+point, began)
			s.secondsUntil("/", began)
			t.Logf("the return to %s has stopped the writes for %.1f s", point, client.reset().Seconds())
			return out
		}

		out := returnsTo("backup." + s.backupsOf("pg-db")[0].ID)
		says(t, s.sql(count+" union all select count(*) from pg_tables where tablename = 'later'"), rows+" 0")
		s.run.settled()

		returnsTo(partOf(t, out, `to undo the return, set restore_point\s=\s"(.*?)"`))
		undone := time.Now()
		says(t, s.sql("select string_agg(tablename, ' ' order by 1) from pg_tables where tablename in ('orders', 'later')"), "later")
		await(t, "both standbys follow", s.hasBothStandbys)
		s.run.settled()

		t.Log("only the write-ahead log gets the table again")
		s.run.installCommand()
		await(t, "the present cluster has a period", func() bool { return s.run.periodsOf("pg-db")[0].Until.After(undone) })
		for _, statement := range create {
			s.sql(statement)
		}
		s.run.periodsOf("pg-db") // it uploads the newest writes
	})

	t.Run("a single server", func(t *testing.T) { restoresASingleServer(t, repository) })

	t.Run("a new cluster", func(t *testing.T) {
		s := newBackedUpSite(t, repository, "@every 9000h")
		s.change(`database     = "shop"`, "database = \"shop\"\nsynchronous_strict = true")

		began := time.Now()
		s.appliesWith(`restore = "latest"`, changedPasswords)
		s.timed("the restore of the site", began)
		s.secondsUntil("/", began)
		says(t, s.sql(count), rows)

		settings := s.Exec(t, s.project, s.memberOn("m1"), "patronictl", "-c", "/etc/patroni", "show-config")
		says(t, settings+s.sql("show max_connections"), "ttl: 30", "100")
		s.run.settled()

		s.agentSays("now")
		s.change("restore = var.restore }", `restore = var.restore, drill_every = "30d" }`)
		s.appliesWith(changedPasswords)
		outputHas(t, s.run.applies(s.example), "Drill passed", "with its write-ahead log up to", "The checksums of PostgreSQL in pg-db are correct")
	})
}

const singleServer = `resource "homelabops_app" "single" {
  name     = "single"
  type     = "postgres"
  image    = "postgres:17.6"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data", local = true, local_reason = "it has a backup" } }
  backup   = { to = homelabops_backup.offsite.id, %s }

  secrets_wo         = { superuser = "super-6f1d" }
  secrets_wo_version = 1
}
`

// restoresASingleServer gives a plain PostgreSQL the site's table, and restores that on an empty cluster.
func restoresASingleServer(t *testing.T, repository string) {
	create, rows := orders()
	onNewCluster := func(t *testing.T) (*scene, *cli, func(backup string) string) {
		s := newOrdinaryScene(t)
		common := s.block() + offsite(s.offerRepository(repository))
		return s, &cli{t: t, w: s.w}, func(backup string) string { return common + fmt.Sprintf(singleServer, backup) }
	}

	t.Run("its backup", func(t *testing.T) {
		s, run, config := onNewCluster(t)
		says(t, run.fails(config(`from = "pg-db", `+latest)), "a plain server can't start")
		run.apply(config(""))
		for _, statement := range create {
			s.Exec(t, s.project, "single", "sh", "-c", psql(statement))
		}
		node, err := s.Location(t.Context(), s.project, "single")
		s.do(err)
		s.Exec(t, s.project, theAgent+"-"+node, "backup", "now")
	})

	s, run, config := onNewCluster(t)
	began := time.Now()
	run.apply(config(latest))
	s.timed("the restore of a single server", began)
	says(t, s.Exec(t, s.project, "single", "sh", "-c", psql("select count(*) from orders")), rows)
}
