//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// mustQuery runs statements, and returns the first value of the first statement's result.
func mustQuery(t *testing.T, dsn, statements string) string {
	t.Helper()
	rows, err := query(t.Context(), dsn, statements)
	if err != nil {
		t.Fatalf("%s: %v", statements, err)
	}
	if len(rows) == 0 {
		return ""
	}
	return string(rows[0][0])
}

// mustSay fails unless the output of the CLI contains all texts.
func mustSay(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !words(text).MatchString(output) {
			t.Fatalf("the output does not contain %q:\n%s", text, output)
		}
	}
	t.Log(output[max(0, strings.LastIndex(output, "homelabops_app.db: ")):])
}

// singlePostgres is one PostgreSQL server behind an endpoint.
type singlePostgres struct {
	*stage
	*cli
	dsn string
}

func newSinglePostgres(t *testing.T, images ...string) singlePostgres {
	return singlePostgresOn(newStage(t, images...))
}

func singlePostgresOn(s *stage) singlePostgres {
	return singlePostgres{s, s.cli(), "host=" + s.listen + " user=postgres password=s3cret dbname=postgres sslmode=disable connect_timeout=3"}
}

func (p singlePostgres) config(arguments string) string {
	return p.provider() + fmt.Sprintf(`
resource "homelabops_app" "db" {
  name     = "db"
  type     = "postgres"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data", size = "4GiB" } }
  endpoint = { listen_address = %q, ports = [{ listen = 5432 }] }
  rollout  = { min_healthy_time = "1s", settle_time = "1s", keep_old_for = "1h" }
  secrets_wo         = { superuser = "s3cret", replication = "s3cret2" }
  secrets_wo_version = 1
  %s
}
`, p.listen, arguments)
}

func (p singlePostgres) official(tag string) string {
	return p.config(`image = "docker:postgres:` + tag + `"
  health = { exec = { command = ["psql", "host=127.0.0.1 user=postgres password=s3cret", "-c", "select 1"] } }
  params = { postgresql = { max_prepared_transactions = "1" } }`)
}

func (p singlePostgres) debian(image string) string {
	return p.config(fmt.Sprintf("image = %q\nversion = %q\nupstreams = { dcs = { app = homelabops_app.dcs.id } }", image, versionOf(image))) + `
resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = "etcd/trixie"
  replicas = 1
  rollout  = { min_healthy_time = "1s" }
}
`
}

// upgrade applies a configuration, and returns the output.
func (p singlePostgres) upgrade(t *testing.T, config string) string {
	t.Helper()
	p.plans(config, "major-upgrade")
	out, err := p.w.Apply(t.Context())
	return p.expect(0, out, err)
}

// refuses checks that the plan fails for a reason.
func (p singlePostgres) refuses(t *testing.T, reason string) {
	t.Helper()
	out, err := p.w.Plan(t.Context())
	mustSay(t, p.expect(1, out, err), reason)
}

func (p singlePostgres) hasVolumes(t *testing.T, want ...string) {
	t.Helper()
	got := strings.Fields(p.incus("storage", "volume", "list", p.Pool(), "type=custom", "--format", "csv", "--columns", "n"))
	got = slices.DeleteFunc(got, func(name string) bool { return name == "db.log" || name == "db.0.log" }) // of a container image
	if !slices.Equal(got, want) {
		t.Fatalf("the volumes are %v, want %v", got, want)
	}
}

func hasMajor(t *testing.T, dsn, want string) {
	t.Helper()
	if got := mustQuery(t, dsn, "select current_setting('server_version_num')::int / 10000"); got != want {
		t.Fatalf("the server has version %s, want %s", got, want)
	}
}

// TestOfficialMajorUpgradeFailsWithoutLoss makes an upgrade fail in the plan, in the rehearsal, and during the downtime.
func TestOfficialMajorUpgradeFailsWithoutLoss(t *testing.T) {
	p := newSinglePostgres(t)
	small := strings.NewReplacer("4GiB", "128MiB")
	p.apply(small.Replace(p.official("15.14")))
	p.write(small.Replace(p.official("17.6")))
	p.refuses(t, "but its size is 128MiB")
	p.apply(p.official("15.14"))
	w := startWriter(t, p.dsn)
	started := mustQuery(t, p.dsn, "select pg_postmaster_start_time()")

	p.incus("exec", "db", "--", "sh", "-c", "mkdir /archive && chown postgres /archive")
	p.write(p.official("17.6"))
	for _, tc := range []struct{ create, drop, reason string }{
		{"select pg_create_physical_replication_slot('backup')", "select pg_drop_replication_slot('backup')", "replication slots that would be lost: backup"},
		{"create subscription feed connection '' publication news with (connect = false, slot_name = none)", "drop subscription feed", "subscriptions that could lose their position: feed"},
		{"create tablespace archive location '/archive'", "drop tablespace archive", "tablespaces, which the upgrade does not support: archive"},
		{"begin; prepare transaction 'payment'", "rollback prepared 'payment'", "prepared transactions: payment"},
	} {
		mustQuery(t, p.dsn, tc.create)
		p.refuses(t, tc.reason)
		mustQuery(t, p.dsn, tc.drop)
	}
	p.write(strings.Replace(p.official("17.6"), "{ data =", `{ logs = { path = "/logs" }, data =`, 1))
	p.refuses(t, `volume "logs" is new`)

	mustQuery(t, p.dsn, "create table grants (who aclitem)") // the format of aclitem changed in PostgreSQL 16
	mustSay(t, p.fails(p.official("17.6")), "aclitem", "public.grants.who", "There was no downtime")
	if now := mustQuery(t, p.dsn, "select pg_postmaster_start_time(); drop table grants"); now != started {
		t.Errorf("the server was restarted at %s", now)
	}

	mustSay(t, p.fails(p.official("17.7")), "incompatible with server", "The old version runs again")
	hasMajor(t, p.dsn, "15")
	p.hasVolumes(t, "db-0-data-g0")
	p.write(p.official("15.14"))
	p.settled()
	w.check(t, "after three failed upgrades")
}

// TestOfficialMajorUpgradeAndReturn upgrades, returns to the old version as the guide describes, and upgrades again.
func TestOfficialMajorUpgradeAndReturn(t *testing.T) {
	p := newSinglePostgres(t)
	p.apply(p.official("15.14"))
	w := startWriter(t, p.dsn)
	mustQuery(t, p.dsn, "alter system set work_mem = '7MB'")
	mustQuery(t, p.dsn, `create database "my shop" template template0 locale_provider icu icu_locale 'de'`)
	shop := p.dsn + " dbname='my shop'"
	mustQuery(t, shop, `create extension pg_stat_statements;
		create table names (sorted text unique, plain text collate "C" unique);
		create unlogged table cache as select generate_series(1, 1000) as n`)
	const key = "/var/lib/postgresql/data/pgdata/ssl/server.key"
	p.incus("exec", "db", "--", "sh", "-c", `mkdir "${0%/*}" && echo kept >"$0" && chown -R postgres "${0%/*}"`, key)

	mustSay(t, p.upgrade(t, p.official("17.6")), "ALTER EXTENSION pg_stat_statements UPDATE")
	hasMajor(t, p.dsn, "17")
	for statement, want := range map[string]string{
		"show work_mem":              "7MB",
		"select count(*) from cache": "1000",
		"select array_length(histogram_bounds, 1) from pg_stats where tablename = 'cache'":                   "101",
		"select string_agg(relname, ' ') from pg_class where relname like 'names%' and relfilenode <> oid":   "names_sorted_key", // rebuilt
		"select count(*) from pg_database where datcollversion <> pg_database_collation_actual_version(oid)": "0",
	} {
		if got := mustQuery(t, shop, statement); got != want {
			t.Errorf("%s: got %q, want %q", statement, got, want)
		}
	}
	p.incus("exec", "db", "--", "grep", "kept", key)
	p.rebuildsOutdatedIndexes(t)
	p.settled()
	w.check(t, "after the upgrade")
	says(t, p.fails(p.official("15.14")), "can't use the data of PostgreSQL 17", "Volume db-0-data-g0", "has the data of 15.14", "#return-to-the-old-version")

	p.incus("delete", "--force", "db")
	p.incus("storage", "volume", "delete", p.Pool(), "db-0-data-g1")
	p.apply(p.official("15.14"))
	hasMajor(t, shop, "15")

	// Without a free replication slot, the rehearsal can't use an online backup.
	mustQuery(t, p.dsn, "alter system set max_replication_slots = 0")
	p.incus("stop", "db")
	p.apply(p.official("15.14"))
	p.upgrade(t, p.official("18.1"))
	hasMajor(t, shop, "18")
	p.apply(strings.Replace(p.official("18.1"), `"1h"`, `"2h"`, 1))
	current := strings.TrimSpace(p.incus("config", "device", "get", "db", "data", "source"))
	p.hasVolumes(t, "db-0-data-g0", current)
	p.apply(strings.Replace(p.official("18.1"), `"1h"`, `"0s"`, 1))
	p.hasVolumes(t, current)
}

// rebuildsOutdatedIndexes runs the statements of an upgrade between two images with the same libraries. The database has indexes that were
// built with an older library, and a table that ANALYZE can't read.
func (p singlePostgres) rebuildsOutdatedIndexes(t *testing.T) {
	t.Helper()
	analyze, err := os.ReadFile("../../renderer/types/postgres/analyze.sql")
	if err != nil {
		t.Fatal(err)
	}
	mustQuery(t, p.dsn, "create database outdated template template0 locale_provider icu icu_locale 'de' collation_version '1'")
	outdated := p.dsn + " dbname=outdated"
	mustQuery(t, outdated, `create collation danish (provider = icu, locale = 'da', version = '1');
		create table names (sorted text unique, danish text collate danish unique, plain text collate "C" unique);
		create extension postgres_fdw;
		create server offline foreign data wrapper postgres_fdw;
		create table logs (n int) partition by list (n);
		create foreign table remote_logs partition of logs default server offline`)
	p.incus("exec", "db", "--", "sh", "-c", `printf '%s\n' "$0" | psql "$1" -v ON_ERROR_STOP=1 -v old=same -v new=same -v rebuild=true`,
		collation.Statements+string(analyze), "host=127.0.0.1 user=postgres password=s3cret dbname=outdated")
	const rebuilt = "select string_agg(relname, ' ' order by relname) from pg_class where relname like 'names%' and relfilenode <> oid"
	if got, want := mustQuery(t, outdated, rebuilt), "names_danish_key names_sorted_key"; got != want {
		t.Errorf("the rebuilt indexes are %q, want %q", got, want)
	}
}

// TestLabMajorUpgradeOfABusyServerInADirPool upgrades a server that replaces its files and recycles its WAL while Incus slowly copies them.
func TestLabMajorUpgradeOfABusyServerInADirPool(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	pool := l.ExtraPool(t, "dir")
	p := singlePostgresOn(newStageOn(t, l, "etcd/trixie", "postgres/bookworm", "postgres/trixie"))
	p.incus("storage", "set", pool, "rsync.bwlimit=30000")
	inPool := strings.NewReplacer(`size = "4GiB"`, fmt.Sprintf("pool = %q", pool))
	p.apply(inPool.Replace(p.debian("postgres/bookworm")))
	w := startWriter(t, p.dsn)
	mustQuery(t, p.dsn, "create table changing (n int primary key)")
	const change = "truncate changing; insert into changing values (1); select pg_switch_wal(); checkpoint"
	mustQuery(t, p.dsn, change)
	ctx, stop := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	busy.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			_, _ = query(ctx, p.dsn, change) // fails during the downtime
		}
	})
	defer busy.Wait()
	defer stop()
	mustSay(t, p.upgrade(t, inPool.Replace(p.debian("postgres/trixie"))), "kept in volume db-0-data-g0")
	hasMajor(t, p.dsn, "17")
	p.settled()
	w.check(t, "after the upgrade")
}
