//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// unusualServer has a name in LATIN1, a role that a second superuser has granted, and a library that no other image has.
const unusualServer = `set -e; export PGUSER=postgres PGCLIENTENCODING=UTF8
cd /usr/lib/postgresql/*/lib; cp auth_delay.so vectors.so
createdb --encoding LATIN1 --locale C --template template0 latin
psql -v ON_ERROR_STOP=1 latin -c 'create role "jürgen"; create role readers; create role second superuser' \
  -c 'set role second; grant readers to "jürgen"; create table names as select 7 as n; alter table names owner to "jürgen"'
psql -c "alter system set shared_preload_libraries = 'vectors.so'"`

// preloadedByImage leaves the arguments of an image like Immich's.
const preloadedByImage = `sed -i 's/$/ "-c" "shared_preload_libraries=pg_stat_statements, vectors.so"/' $PGDATA/postmaster.opts`

func TestOfficialStackUpgradesAnUnusualServerBesideItsSidecar(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(tag string, more ...string) string {
		run.file("odd/compose.yaml", `{volumes: {db: , dumps: }, services: {
  db: {image: "postgres:`+tag+`", restart: always, volumes: [db:/data], environment: {POSTGRES_PASSWORD: secret, PGDATA: /data/pg},
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 3m}},
  backup: {image: "postgres:`+tag+`", restart: always, volumes: [dumps:/dumps], environment: {PGPASSWORD: secret}, depends_on: [db], init: true,
    entrypoint: [sh, -c, "pg_dump -h db -U postgres -f /dumps/$$PG_MAJOR.sql; exec sleep 9999"]}}}`)
		return s.provider() + stack("odd", more...)
	}
	run.apply(config("15.14"))
	s.inside("odd-db", unusualServer)

	advice := regexp.MustCompile(`overrides\s+=\s+{[^}]*}\s+}`).FindString(run.fails(config("18.1")))
	advice = regexp.MustCompile(`\s+`).ReplaceAllString(advice, " ")
	says(t, run.rollsBack(config("18.1", advice), `could not access file "vectors.so"`), "If your own shared_preload_libraries names it, remove it there")
	s.inside("odd-db", `psql -U postgres -c "alter system reset shared_preload_libraries"; `+preloadedByImage)
	says(t, run.applies(config("18.1", advice)), "lacks the library vectors.so")

	s.prints("odd-db", `cat $PGDATA/PG_VERSION; PGCLIENTENCODING=UTF8 psql -U postgres latin -Atc \
  "select n, tableowner, pg_has_role(tableowner, 'readers', 'member') from names, pg_tables where tablename = 'names'"`, "18\n7|jürgen|t")
	s.prints("odd-backup", "ls /dumps/*.sql", "/dumps/15.sql\n/dumps/18.sql")
	run.settled()
}

// The images have the builds of Debian, where 17 can be later than 18.
func TestOfficialMajorUpgradeToAnEarlierBuild(t *testing.T) {
	p := newSinglePostgres(t)
	p.apply(p.official("17.6"))
	mustQuery(t, p.dsn, "create table names as select 7 as n; alter table names alter n set (n_distinct = 5)")

	statements, err := os.ReadFile("../../renderer/types/postgres/unversion.sql")
	if err != nil {
		t.Fatal(err)
	}
	_, err = query(t.Context(), p.dsn, "create domain list as names[]; create table lists (one list);\n"+string(statements))
	says(t, fmt.Sprint(err), "row types in lists.one")

	p.upgrade(t, p.official("18.1"))
	hasMajor(t, p.dsn, "18")
	const kept = "select n from names, pg_attribute where attrelid = 'names'::regclass and 'n_distinct=5' = any(attoptions)"
	if got := mustQuery(t, p.dsn, kept); got != "7" {
		t.Errorf("the table with its option has %q", got)
	}
}
