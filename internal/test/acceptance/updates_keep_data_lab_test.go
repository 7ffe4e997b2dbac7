//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// wordsTable has a primary key whose order depends on the collation.
const wordsTable = "create extension amcheck; create table words (word text primary key); " +
	"insert into words select case when n % 2 = 0 then upper(md5(n::text)) else '_' || md5(n::text) end from generate_series(1, 2000) as n"

func TestOfficialIndexesFollowTheSortOrder(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	const compose = `services:
  db: {image: "postgres:15.14-${ON}", environment: {POSTGRES_PASSWORD: secret}, volumes: [data:/var/lib/postgresql/data]}
volumes: {data: }
`
	run.file("words/compose.yaml", compose)
	on := func(release string) string {
		return s.provider() + stack("words", fmt.Sprintf("variables = { ON = %q }", release))
	}
	sql := func(statement string) string { return strings.TrimSpace(s.inside("words-db", psql(statement)+" 2>&1")) }
	run.apply(on("bookworm"))
	sql(wordsTable)

	const (
		index = "select relfilenode from pg_class where relname = 'words_pkey'"
		facts = "select datcollversion, '_b' < 'a' from pg_database where datname = 'postgres'"
		check = "set enable_seqscan = off; select bt_index_check('words_pkey', true), count(*) from words a join words b using (word)"
	)
	for _, release := range []string{"trixie", "alpine", "bookworm"} {
		before, old := sql(index), sql(facts)
		run.apply(on(release))
		if got := sql(check); got != "SET\n|2000" || sql(index) == before || sql(facts) == old {
			t.Errorf("on %s, amcheck says %q, the index is %s after %s, and the database has %s after %s", release, got, sql(index), before, sql(facts), old)
		}
		t.Logf("on %s: %s", release, sql(facts))
	}

	t.Log("an image with the same library leaves the indexes alone")
	before := sql(index)
	run.file("words/compose.yaml", `services:
  db: {image: "postgres:15.14-bookworm", environment: {POSTGRES_PASSWORD: secret, A: b}, volumes: [data:/var/lib/postgresql/data]}
volumes: {data: }
`)
	run.apply(on("bookworm"))
	if sql(index) != before {
		t.Error("the index was rebuilt")
	}

	t.Log("a row that another order would put outside its partition stops the update")
	const partitioned = "create table parts (word text) partition by range (word %s); " +
		"create table low partition of parts for values from (minvalue) to ('a'); create table high partition of parts default; " +
		"insert into parts values ('_b'), ('z')" // only Alpine sorts _b before a
	const find = "select word from parts where word %s = '_b'"
	sql(fmt.Sprintf(partitioned, ""))
	run.file("words/compose.yaml", compose)
	says(t, run.fails(on("alpine")), "Rolled back", "outside the bounds of their partition")
	if got := sql(fmt.Sprintf(find, "")); got != "_b" {
		t.Errorf("after the rollback, the query finds %q", got)
	}

	t.Log("the update passes with the collation that the error advises")
	const fixedOrder = `collate \"C\"` // quoted for the shell
	sql("drop table parts; " + fmt.Sprintf(partitioned, fixedOrder))
	run.apply(on("alpine"))
	if got := sql(fmt.Sprintf(find, fixedOrder)); got != "_b" {
		t.Errorf("after the update, the query finds %q", got)
	}
	run.destroy()
}

// The lab has one C library for each major version of Patroni's image, so this test gives a collation an old version.
func TestLabClusterChangesItsSortOrderOnlyWithConsent(t *testing.T) {
	d := newDatabase(t)
	sql := func(statement string) string {
		return strings.TrimSpace(d.incus("exec", "--env", "PGPASSWORD=super-6f1d", "--project", d.project, d.leader(), "--",
			"sh", "-c", `psql -h 127.0.0.1 -U postgres -XAtc "$1" 2>/dev/null`, "sh", statement))
	}
	d.write("etcd/bookworm", "postgres/bookworm", "haproxy/bookworm")
	d.mustApply("created")
	sql("create collation old (provider = icu, locale = 'en', version = '1'); create table words (word text collate old primary key)")
	const facts = "select relfilenode, (select collversion = '1' from pg_collation where collname = 'old') from pg_class where relname = 'words_pkey'"
	before, members := sql(facts), d.instances("pg-db-")

	d.write("etcd/bookworm", "postgres/bookworm-security", "haproxy/bookworm")
	out, _ := d.w.Apply(t.Context())
	says(t, out.Text, "the new image may sort text differently", "allow_reindex = true")
	if now := d.instances("pg-db-"); !slices.Equal(now, members) {
		t.Errorf("the members are %v, want %v", now, members)
	}

	d.reindex = true
	d.write("etcd/bookworm", "postgres/bookworm-security", "haproxy/bookworm")
	d.mustApply("updated")
	if index, _, _ := strings.Cut(before, "|"); strings.HasPrefix(sql(facts), index+"|") || !strings.HasSuffix(sql(facts), "|f") {
		t.Errorf("the index and its collation are %s, after %s", sql(facts), before)
	}
}

func TestOfficialDataOnARootDiskMovesToAVolume(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	instance := func() string { return strings.TrimSpace(s.incus("list", "-f", "csv", "-c", "n", "^it")) }
	run.apply(s.oneContainer("generic-stateless", "example/service:1", ""))
	run.apply(s.oneContainer("generic-stateless", "example/service:2", "")) // its VOLUME is empty
	s.inside(instance(), "mkdir /cache/mine && echo kept >/cache/mine/file && chown -R 7:8 /cache/mine")

	out := run.fails(s.oneContainer("generic-stateless", "example/service:1", ""))
	says(t, out, "has data in /cache, such as /cache/mine/file", `volumes = { data = { path = "/cache" } }`)

	withVolume := func(tag, more string) string {
		config := s.oneContainer("generic-stateless", "example/service:"+tag, `volumes = { data = { path = "/cache" } }`+"\n"+more)
		return strings.Replace(config, `min_healthy_time = "0s"`, `allow_downtime = true, min_healthy_time = "2s"`, 1)
	}
	says(t, run.fails(withVolume("3", `environment = { STANDIN_FAILS = 1 }`)), "Rolled back")
	s.inside(instance(), "echo too >>/cache/mine/file")
	run.apply(withVolume("1", ""))
	run.apply(withVolume("2", ""))
	s.prints(instance(), "echo $(cat /cache/mine/file) $(stat -c %u:%g /cache/mine/file)", "kept too 7:8")
	run.destroy()
}

func TestOfficialImportedContainerKeepsItsRootDisk(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	s.launchBusybox()
	s.inside("it", "echo kept >/tmp/file")
	limited := busyboxProcess + "\n" + `limits = { memory = "256MiB" }` + "\n"
	run.apply(s.importBusybox("", limited))

	nesting := limited + `config = { "security.nesting" = "true" }` + "\n"
	run.refuses(s.importBusybox("", nesting), "it was imported, and this change would replace it and delete its root disk")
	run.apply(s.importBusybox("", nesting+`volumes = { data = { path = "/tmp" } }
rollout = { discard = ["/"], allow_downtime = true, min_healthy_time = "1s" }`))
	s.prints("it", "cat /tmp/file", "kept")
	run.destroy()
}

func TestOfficialSystemContainerKeepsItsRootDisk(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	run := s.cli()
	run.apply(s.nas("web/1.0.0"))
	s.inside("nas", "mkdir -p /srv && echo kept >/srv/file && touch /root/other")

	run.refuses(s.nas("web/1.1.0"), "runs a whole operating system, and this change would replace it and delete its root disk")
	run.refuses(strings.Replace(s.nas("web/1.0.0"), `name  = "nas"`, `name = "files"`, 1), "another name or type would delete its root disk")
	run.apply(s.nas("web/1.0.0", `limits = { memory = "256MiB" }`))
	s.prints("nas", "ls /root/other", "/root/other")

	run.apply(s.nas("web/1.1.0", `volumes = { data = { path = "/srv", retain = false } }`, withDowntime))
	s.prints("nas", "cat /srv/file", "kept")
	run.destroy()
}

func TestLabFolderThatIncus6CannotCopyIsNotLost(t *testing.T) {
	s := newStage(t, "web/1.0.0")
	run := s.cli()
	run.apply(s.nas("web/1.0.0"))
	s.inside("nas", "mkdir -p /srv && echo kept >/srv/file")

	withVolume := s.nas("web/1.0.0", `volumes = { data = { path = "/srv", retain = false } }`, withDowntime)
	run.refuses(withVolume, "nas has files in /srv, such as /srv/file")
	s.inside("nas", "rm /srv/file")
	run.apply(withVolume)
	run.destroy()
}

func TestLabSecondVolumeOfAClusterIsKept(t *testing.T) {
	s := newStage(t, "etcd/bookworm", "etcd/trixie")
	run := s.cli()
	with := func(image, volume string) string {
		return strings.Replace(s.etcd(image, 3), "volumes  = { ", "volumes  = { "+volume+", ", 1)
	}
	const own = `dumps = { path = "/dumps" }`
	run.apply(with("etcd/bookworm", own))
	s.inside("dcs-0-g0", "echo kept >/dumps/one")
	run.refuses(with("etcd/trixie", own), `the cluster doesn't replicate volume "dumps" (at /dumps)`)

	run.apply(with("etcd/bookworm", `all = { path = "/dumps", shared = true, share_safe = "one file each" }`))
	if volumes := s.incus("storage", "volume", "list", "default", "-f", "csv", "-c", "n"); strings.Count(volumes, "-dumps") != 3 {
		t.Errorf("the volumes with the dumps are gone:\n%s", volumes)
	}
	run.destroy()
}

func TestOfficialDatabaseInAFolderIsNotLeftBehind(t *testing.T) {
	s, folder := newStage(t), serverFolder(t)
	run := s.cli()
	run.file("shop/compose.yaml", fmt.Sprintf(`services:
  web:
    image: "example/service:${TAG}"
    environment: {STANDIN_DATA: /config, STANDIN_FAILS: 1}
    volumes: [%[1]s/config:/config, %[1]s/films:/films]
`, folder))
	config := func(tag int, more string) string {
		return s.provider() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag), more)
	}
	run.apply(config(1, ""))
	s.inside("shop-web", "head -c 4096 /dev/zero >/films/one.db; mkdir /config/data; echo mine >/config/rows")
	run.apply(config(2, ""))

	s.inside("shop-web", `(printf 'SQLite format 3'; head -c 4081 /dev/zero) >/config/data/library`)
	out := run.fails(config(3, ""))
	says(t, out, "has a database ("+folder+"/config/data/library)", "unrestored = [")
	adopted := partOf(t, out, `(adopt_folders = \["[^"]+"\])`)
	says(t, run.fails(config(3, adopted)), "Rolled back")
	s.prints("shop-web", "cat /config/rows", "mine")
	run.apply(config(1, adopted))
	s.prints("shop-web", "cat /config/rows", "mine")
	run.destroy()
}

// On a server and in most images, /etc/localtime is a symbolic link. Current distributions have no /etc/timezone.
func TestOfficialTimeZoneOfTheServerIsMounted(t *testing.T) {
	s, folder := newStage(t), serverFolder(t)
	run := s.cli()
	mustShell(t, fmt.Sprintf("cd %s; echo here >Berlin; ln -s $PWD/Berlin localtime", folder))
	run.file("shop/compose.yaml", fmt.Sprintf(`x-zone: &zone [%[1]s/localtime:/etc/localtime:ro, %[1]s/timezone:/etc/timezone:ro]
services:
  without: {image: "example/service:1", volumes: *zone}
  linked: {image: "example/orders:1", volumes: *zone}
`, folder))
	run.apply(s.provider() + stack("shop"))
	s.prints("shop-without", "cat /etc/localtime", "here")
	s.prints("shop-linked", "cat /etc/localtime", "here")
	run.destroy()
}
