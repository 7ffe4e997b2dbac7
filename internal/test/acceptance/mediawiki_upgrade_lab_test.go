//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// checksums prints the rows and a checksum of each table in $PGDATABASE, but for those that MediaWiki changes by itself.
const checksums = `psql -Atc "select table_schema, table_name, query_to_xml(format(
  'select count(*), md5(string_agg(t::text, chr(10) order by t::text collate %I)) from %I.%I t', 'C', table_schema, table_name), false, true, '')
  from information_schema.tables where table_type = 'BASE TABLE' and table_schema not in ('pg_catalog', 'information_schema')
  and table_name not in ('objectcache', 'updatelog', 'job', 'module_deps', 'l10n_cache', 'querycache_info', 'querycachetwo', 'site_stats')
  order by 1, 2" | tr -d ' \n' | sed 's,</row>,\n,g'`

// besideTheWiki adds further objects to the server: odd names, another encoding, a password as MD5, and settings.
const besideTheWiki = `psql -U wiki -v ON_ERROR_STOP=1 <<'END'
set password_encryption = md5;
create role "old friend" login password 'word';
alter role "old friend" set statement_timeout = '7s';
create database "a=b 'c'" owner "old friend" encoding LATIN1 locale 'C' template template0;
alter database wiki set work_mem = '9MB';
alter system set temp_buffers = '11MB';
END
PGDATABASE="a=b 'c'" PGCLIENTENCODING=UTF8 psql -U "old friend" -c "create table names as select 'Müller' as name"`

const ofServer = `export PGUSER=wiki PGDATABASE=wiki; ` + checksums + `
psql -Atc "select rolname, md5(rolpassword) from pg_authid where rolcanlogin order by 1" -c "show work_mem" -c "show temp_buffers" \
  -c "select datname, encoding, datcollate, datistemplate from pg_database order by 1"
export PGUSER="old friend" PGDATABASE="a=b 'c'" PGPASSWORD=word PGHOST=127.0.0.1; psql -Atc "show statement_timeout"; ` + checksums

// logsIn prints whether MediaWiki accepts the password of its administrator.
const logsIn = `php -r '$post = fn($fields, $cookies) => stream_context_create(["http" => ["method" => "POST", "content" => http_build_query($fields),
  "header" => "Content-Type: application/x-www-form-urlencoded\r\nCookie: $cookies"]]);
$api = "http://127.0.0.1/api.php?format=json";
$token = json_decode(file_get_contents("$api&action=query&meta=tokens&type=login"))->query->tokens->logintoken;
$cookies = implode("; ", preg_filter("/^Set-Cookie: ([^;]*).*/i", "$1", $http_response_header));
$login = ["action" => "clientlogin", "username" => "admin", "password" => "a-long-password", "logintoken" => $token, "loginreturnurl" => $api];
echo json_decode(file_get_contents($api, false, $post($login, $cookies)))->clientlogin->status;'`

func upgradeTo(major string) string {
	return fmt.Sprintf("overrides = { db = { upgrade_to = %q } }", major)
}

func TestOfficialStackMediaWikiGetsTwoMajorUpgrades(t *testing.T) {
	w := &wiki{stage: newStage(t)}
	run := w.cli()
	config := func(tag, mount string, more ...string) string {
		run.file("wiki/compose.yaml", strings.NewReplacer("17.6", tag, "/var/lib/postgresql/data", mount, "scram-sha-256", "md5").Replace(wikiProject))
		return w.provider() + stack("wiki", append(more, fmt.Sprintf("variables = { TAG = %q }", oldWiki))...)
	}
	const oldMount, newMount = "/var/lib/postgresql/data", "/var/lib/postgresql"
	run.apply(config("15.14", oldMount))
	w.inside("wiki-web", "for n in 1 2 3; do cd /var/www/html; echo text | php maintenance/edit.php Page$n; done")
	w.inside("wiki-db", besideTheWiki)
	w.incus("restart", "wiki-db")
	w.inside("wiki-db", "until pg_isready; do sleep 1; done")
	want := w.shows("wiki-db", ofServer)
	same := func(major string) {
		t.Helper()
		w.prints("wiki-db", "cat $PGDATA/PG_VERSION", major)
		w.prints("wiki-web", "cd /var/www/html && php maintenance/getText.php Page3", "text")
		if got := w.shows("wiki-db", ofServer); got != want {
			t.Fatalf("PostgreSQL %s has\n%s\nwant\n%s", major, got, want)
		}
		w.prints("wiki-web", logsIn, "PASS")
		want = w.shows("wiki-db", ofServer) // the login has written
		t.Logf("PostgreSQL %s: %d tables have the same rows and checksums", major, strings.Count(want, "<count>"))
	}

	says(t, run.fails(config("17.6", oldMount)), `upgrade_to = "17"`)
	rehearsed := strings.Replace(config("17.6", oldMount, upgradeTo("17")), "rollout = {", "rollout = { rehearse = true,", 1)
	says(t, run.applies(rehearsed), "Database is upgraded")
	same("17")
	at17 := want

	says(t, run.fails(config("18.1", oldMount, upgradeTo("18"))), "mount that at /var/lib/postgresql in place of")
	run.write(config("18.1", newMount, upgradeTo("18")))
	run.killAt("load the databases of wiki-db")
	w.expireLocks()
	run.apply(config("18.1", newMount, upgradeTo("18")))
	same("18")
	run.settled()

	points := strings.Fields(w.incus("storage", "volume", "snapshot", "list", w.Pool(), "wiki-db", "--format", "csv", "--columns", "n"))
	point := slices.MaxFunc(slices.DeleteFunc(points, func(name string) bool { return !strings.HasPrefix(name, "wiki-g") }), strings.Compare)
	run.apply(config("17.6", oldMount, fmt.Sprintf("restore_point = %q", point)))
	want = at17
	same("17")
	run.destroy()
}

func TestOfficialStackUpgradesPgvectorOrReturns(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(image string, more ...string) string {
		run.file("search/compose.yaml", `{volumes: {db: }, services: {db: {image: "`+image+`", restart: always, volumes: [db:/data],
  healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 3m},
  command: [postgres, -c, "listen_addresses=*"], environment: {POSTGRES_PASSWORD: secret, PGDATA: /data/pg}}}}`)
		return s.provider() + stack("search", more...)
	}
	const nearest = `export PGUSER=postgres; ` + checksums + `; psql -Atc "select id from items order by v <-> '[7,7,7]' limit 1" -c '\di'`
	run.apply(config("pgvector/pgvector:pg17"))
	s.inside("search-db", `psql -U postgres -c "create extension vector; create table items as select n as id, array[n, n, n]::vector(3) as v `+
		`from generate_series(1, 2000) n; create index on items using hnsw (v vector_l2_ops)"`)
	s.inside("search-db", "echo mine | tee $PGDATA/backup_17.sql >$PGDATA/pg_hba.conf.bak")
	want := s.shows("search-db", nearest)

	says(t, run.fails(config("postgres:18.1", upgradeTo("18"))), "Error: Rolled back", `extension "vector" is not available`)
	s.prints("search-db", "cat $PGDATA/PG_VERSION; "+nearest, "17\n"+want)
	run.apply(config("pgvector/pgvector:pg18", upgradeTo("18")))
	s.prints("search-db", "cat $PGDATA/PG_VERSION; "+nearest, "18\n"+want)
	s.prints("search-db", "cat $PGDATA/backup_17.sql $PGDATA/pg_hba.conf.bak", "mine\nmine")
	run.destroy()
}

func TestOfficialUpgradeThatFillsThePoolReturns(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	s.onServer("storage", "create", "small", "btrfs", "size=1536MiB")
	run := s.cli()
	config := func(tag string) string {
		run.file("full/compose.yaml", `{volumes: {db: }, services: {db: {image: "postgres:`+tag+`", restart: always, volumes: [db:/var/lib/postgresql/data],
  healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 3m},
  command: [postgres, -c, "listen_addresses=*"], environment: {POSTGRES_PASSWORD: secret}}}}`)
		return s.provider() + stack("full", `storage_pool = "small"`, upgradeTo("17"))
	}
	run.apply(config("15.14"))
	// With the dump, the table takes four fifths of the free space.
	s.inside("full-db", `rows=$(($(df -k --output=avail $PGDATA | tail -n 1) * 2 / 5))
psql -U postgres -c "create unlogged table rows as select repeat(md5(n::text), 31) from generate_series(1, $rows) n" -c checkpoint; sync`)
	const content = `cat $PGDATA/PG_VERSION; psql -U postgres -Atc "select count(*) from rows"`
	want := s.shows("full-db", content)

	says(t, run.rollsBack(config("17.6"), "No space left on device"), "free for the upgrade of db", "upgrade PostgreSQL 15 to 17", "All services run as before")
	s.prints("full-db", content, want)
	run.destroy()
}

// TestOfficialMediaWikiFollowsTheMessages takes each line and each mount from what the provider has printed.
func TestOfficialMediaWikiFollowsTheMessages(t *testing.T) {
	s := newStage(t)
	run, data := s.cli(), serverFolder(t)
	name, file := "wiki", wikiProject
	tag, mount := "17.6", "/var/lib/postgresql/data"
	lines := []string{fmt.Sprintf("variables = { TAG = %q }", oldWiki)}
	config := func() string {
		run.file("wiki/compose.yaml", strings.NewReplacer("17.6", tag, "volumes: {db: , settings: }\n", "",
			"[db:/var/lib/postgresql/data", "["+data+"/db:"+mount, "[settings:", "["+data+"/settings:").Replace(file))
		return s.provider() + strings.Replace(stack("wiki", lines...), `name = "wiki"`, fmt.Sprintf("name = %q", name), 1)
	}
	pages := []string{"Main_Page"}
	write := func() {
		pages = append(pages, fmt.Sprint("Page", len(pages)))
		s.inside(name+"-web", "cd /var/www/html; echo text | php maintenance/edit.php "+pages[len(pages)-1])
	}
	applies := func(major string) {
		t.Helper()
		run.apply(config())
		s.prints(name+"-db", `cat $PGDATA/PG_VERSION; psql -U wiki -Atc "select page_title from mediawiki.page order by 1"`,
			major+"\n"+strings.Join(pages, "\n"))
		t.Logf("%s on PostgreSQL %s has %d pages", name, major, len(pages))
	}
	upgrade := func() {
		tag = "18.1"
		mount = adviceIn(t, run.fails(config()), `mount that at (\S+) in place of`)[0]
		applies("18")
	}

	lines = append(lines, adviceIn(t, run.applies(config()), `adopt_folders = \[.*?\]`)[0])
	write()
	applies("17")
	write()

	tag = "18.1"
	lines = append(lines, adviceIn(t, run.fails(config()), `overrides = \{ "db" = \{ upgrade_to = "18" \} \}`)[0])
	upgrade()

	tag = "17.6"
	lines = append(lines, adviceIn(t, run.fails(config()), `restore_point = "wiki-g\d+"`)[0])
	mount = adviceIn(t, run.fails(config()), `Mount that volume at (\S+) in place of`)[0]
	run.write(config())
	out, err := run.w.Apply(t.Context(), "-replace=homelabops_stack.wiki")
	says(t, run.expect(1, out, err), "Only an update can return to restore point")
	applies("17")
	write()
	upgrade()
	write()

	name = "docs"
	lines = append(lines, adviceIn(t, run.fails(config()), `renamed_from = "wiki"`)[0])
	applies("18")
	run.settled()

	file = strings.Replace(file, "POSTGRES_USER:", "PGDATA: /var/lib/postgresql/other, POSTGRES_USER:", 1)
	run.rollsBack(config(), "PostgreSQL has initialized a new, empty database in /var/lib/postgresql/other")
	s.prints("docs-web", "cd /var/www/html && php maintenance/getText.php Page4", "text")
	run.destroy()
}
