//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// postForm returns the body and the header of the response to a form.
func postForm(address string, form url.Values) (string, http.Header, error) {
	client := http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.PostForm(address, form)
	if err != nil {
		return "", nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), response.Header, err
}

const wordPressProject = `volumes: {db: , uploads: }
services:
  db:
    image: mariadb:10.11
    restart: always
    environment: {MARIADB_DATABASE: blog, MARIADB_USER: blog, MARIADB_PASSWORD: secret}
    volumes: [db:/var/lib/mysql]
  web:
    image: wordpress:${TAG}
    restart: always
    ports: ["${LISTEN}:80:80"]
    environment: {WORDPRESS_DB_HOST: db, WORDPRESS_DB_NAME: blog, WORDPRESS_DB_USER: blog, WORDPRESS_DB_PASSWORD: secret}
    volumes: [uploads:/usr/share/wordpress/wp-content/uploads]
`

// wordPressDamage continues wordPressProject.
const wordPressDamage = `    command:
      - sh
      - -ec
      - |
        php -r '(new mysqli("db", "blog", "secret", "blog"))->query("drop table wp_posts");'
        rm wp-content/uploads/*/*/*.txt
        echo posts and uploads are deleted
        exit 1
`

func TestOfficialStackWordPress(t *testing.T) {
	const listen = "127.0.0.61"
	s := newStage(t)
	run := s.cli()
	config := func(tag, more string) string {
		run.file("blog/compose.yaml", wordPressProject+more)
		return s.provider() + stack("blog", fmt.Sprintf("variables = { LISTEN = %q, TAG = %q }", listen, tag))
	}
	request := func(path, body string) string {
		t.Helper()
		page, err := call("http://"+listen+path, body)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return page
	}
	rpc := func(method string, fields map[string]string) string {
		t.Helper()
		body := "<methodCall><methodName>" + method + "</methodName><params><param><value>1</value></param>" +
			"<param><value>admin</value></param><param><value>password</value></param><param><value><struct>"
		for name, value := range fields {
			body += "<member><name>" + name + "</name><value>" + value + "</value></member>"
		}
		return request("/xmlrpc.php", body+"</struct></value></param></params></methodCall>")
	}
	uploads := map[string]string{} // paths by the title of their post
	// publish adds a post and a file, and checks that this release serves all that were added so far.
	publish := func(release, title string) {
		t.Helper()
		says(t, rpc("wp.newPost", map[string]string{"post_title": title, "post_status": "publish"}), "<params>")
		reply := rpc("wp.uploadFile", map[string]string{"name": title + ".txt", "type": "text/plain", "bits": "file " + title})
		says(t, reply, "/wp-content/uploads/")
		_, rest, _ := strings.Cut(reply, "/wp-content/uploads/")
		uploads[title], _, _ = strings.Cut(rest, "<")
		feed := request("/index.php?feed=rss2", "")
		says(t, feed, "?v="+release)
		for title, path := range uploads {
			says(t, feed, "<title>"+title+"</title>")
			says(t, request("/wp-content/uploads/"+path, ""), "file "+title)
		}
	}

	run.apply(config("6.1", ""))
	page, _, err := postForm("http://"+listen+"/wp-admin/install.php?step=2", url.Values{
		"weblog_title": {"Blog"}, "user_name": {"admin"}, "admin_email": {"admin@blog.example"},
		"admin_password": {"password"}, "admin_password2": {"password"},
	})
	if err != nil {
		t.Fatal(err)
	}
	says(t, page, "WordPress has been installed")
	publish("6.1", "installed")

	run.apply(config("6.8", ""))
	says(t, request("/wp-admin/upgrade.php?step=1", ""), "database has been successfully updated")
	publish("6.8", "updated")

	out := run.fails(config("6.8", wordPressDamage))
	says(t, out, "Error: Rolled back")
	_, output, _ := strings.Cut(out, "Last output of blog-web")
	says(t, output, "posts and uploads are deleted")
	publish("6.8", "restored")
	run.write(config("6.8", ""))
	run.settled()
	run.destroy()
}

const (
	wikiListen       = "127.0.0.62"
	oldWiki, newWiki = "1.39", "1.43"
)

const wikiProject = `volumes: {db: , settings: }
configs:
  hba: {content: "local all all trust\nhost all all all scram-sha-256\n"}
  settings:
    content: |
      $$wgRateLimits = [];
      $$wgPingback = $$wgEnableEmail = false;
      if (PHP_SAPI != 'cli') header('Release: ' . substr(MW_VERSION, 0, 4));
services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_USER: wiki, POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba] # what the official image sets, and the lab's doesn't
    configs: [hba]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, wiki], interval: 1s, start_period: 1m}
    volumes: [db:/var/lib/postgresql/data]
  migrate:
    image: mediawiki:${TAG}
    command:
      - sh
      - -ec
      - |
        [ ! -e LocalSettings.php ] || exec php maintenance/update.php --quick
        php maintenance/install.php --dbtype postgres --dbserver db --dbname wiki --dbuser wiki --dbpass secret \
          --confpath /etc/mediawiki --pass a-long-password Wiki admin
        cat /settings >>LocalSettings.php
    configs: [settings]
    volumes: [settings:/etc/mediawiki]
    depends_on: {db: {condition: service_healthy}}
  web:
    image: mediawiki:${TAG}
    restart: always
    ports: ["${LISTEN}:80:80"]
    volumes: [settings:/etc/mediawiki]
    depends_on: {migrate: {condition: service_completed_successfully}}
`

// wikiFailure continues wikiProject. Its output shows that the migration has run.
const wikiFailure = `    command:
      - php
      - -r
      - |
        $$db = pg_connect('host=db user=wiki password=secret');
        echo 'found the table ', pg_fetch_row(pg_query($$db, "select to_regclass('mediawiki.block_target')"))[0], "\n";
        exit(1);
`

// wiki is a client of MediaWiki. Each row that it writes is a new page.
type wiki struct {
	*stage
	attempts     int
	failed       int                 // in the last writeDuring
	acknowledged map[string][]string // titles by the release that has saved them
}

func (w *wiki) write() error {
	w.attempts++
	title := fmt.Sprint("Row", w.attempts)
	body, header, err := postForm("http://"+wikiListen+"/api.php", url.Values{
		"action": {"edit"}, "format": {"json"}, "title": {title}, "text": {"[[Main Page]]"}, "token": {`+\`},
	})
	if err != nil {
		return err
	}
	var reply struct{ Edit struct{ Result string } }
	if json.Unmarshal([]byte(body), &reply) != nil || reply.Edit.Result != "Success" {
		return fmt.Errorf("could not save %s: %s", title, body)
	}
	release := header.Get("Release")
	w.acknowledged[release] = append(w.acknowledged[release], title)
	return nil
}

// writeDuring writes before, during and after a change. The downtime is the longest time between two acknowledged rows.
func (w *wiki) writeDuring(change func()) (rows int, downtime time.Duration) {
	w.t.Helper()
	var last time.Time
	w.failed = 0
	write := func() error {
		if err := w.write(); err != nil {
			w.failed++
			return err
		}
		if rows > 0 {
			downtime = max(downtime, time.Since(last))
		}
		rows, last = rows+1, time.Now()
		return nil
	}
	if err := write(); err != nil {
		w.t.Fatalf("before the change: %v", err)
	}
	ctx, stop := context.WithCancel(w.t.Context())
	defer stop()
	var done sync.WaitGroup
	done.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			_ = write()
		}
	})
	change()
	stop()
	done.Wait()
	if err := write(); err != nil {
		w.t.Fatalf("after the change: %v", err)
	}
	return rows, downtime
}

func (w *wiki) sql(statement string) []string {
	w.t.Helper()
	return strings.Split(w.shows("wiki-db", `psql -U wiki -Atc "`+statement+`"`), "\n")
}

// schema returns the columns of all tables, with their types.
func (w *wiki) schema() []string {
	w.t.Helper()
	return w.sql("select table_name, column_name, data_type from information_schema.columns where table_schema = 'mediawiki' order by 1, 2")
}

func (w *wiki) hasSchema(want []string) {
	w.t.Helper()
	if got := w.schema(); !slices.Equal(got, want) {
		w.t.Errorf("the schema has the extra columns %q, and lacks %q", onlyInFirst(got, want), onlyInFirst(want, got))
	}
}

// missing counts the rows that a release has acknowledged and that are not in the database.
func (w *wiki) missing(release string) int {
	w.t.Helper()
	if len(w.acknowledged[release]) == 0 {
		w.t.Fatalf("MediaWiki %s has acknowledged no row", release)
	}
	return len(onlyInFirst(w.acknowledged[release], w.sql("select page_title from mediawiki.page join mediawiki.revision on rev_id = page_latest")))
}

// newRestorePoint returns the name of the restore point that a change leaves.
func (w *wiki) newRestorePoint(change func()) string {
	w.t.Helper()
	list := func() []string {
		return strings.Fields(w.incus("storage", "volume", "snapshot", "list", w.Pool(), "wiki-db", "--format", "csv", "--columns", "n"))
	}
	before := list()
	change()
	added := onlyInFirst(list(), before)
	if len(added) != 1 {
		w.t.Fatalf("the new restore points are %q, want one", added)
	}
	return added[0]
}

func (w *wiki) report(what string, rows, lost int, downtime time.Duration) {
	w.t.Helper()
	w.t.Logf("%s: %d rows acknowledged, %d lost, %d requests failed, %.1f s of downtime", what, rows, lost, w.failed, downtime.Seconds())
	if lost > 0 {
		w.t.Errorf("%s: acknowledged rows are lost", what)
	}
}

func onlyInFirst(first, second []string) []string {
	return slices.DeleteFunc(slices.Clone(first), func(item string) bool { return slices.Contains(second, item) })
}

func TestOfficialStackMediaWikiMigratesUnderAWriter(t *testing.T) {
	w := &wiki{stage: newStage(t), acknowledged: map[string][]string{}}
	run := w.cli()
	config := func(tag string, more ...string) string {
		return w.provider() + stack("wiki", append(more, fmt.Sprintf("variables = { LISTEN = %q, TAG = %q }", wikiListen, tag))...)
	}
	run.file("wiki/compose.yaml", wikiProject)
	run.apply(config(oldWiki))
	oldSchema := w.schema()

	run.file("wiki/compose.yaml", wikiProject+wikiFailure)
	rows, downtime := w.writeDuring(func() {
		out := run.fails(rehearsed(config(newWiki)))
		says(t, out, "Error: Rehearsal failed")
		says(t, out, "found the table mediawiki.block_target")
	})
	w.hasSchema(oldSchema)
	if w.failed > 0 {
		t.Errorf("%d requests have failed during the rehearsal", w.failed)
	}
	w.report("rehearsed migration followed by a failure", rows, w.missing(oldWiki), downtime)
	rows, downtime = w.writeDuring(func() {
		out := run.fails(config(newWiki))
		says(t, out, "Error: Rolled back")
		says(t, out, "found the table mediawiki.block_target")
	})
	w.hasSchema(oldSchema)
	w.report("migration followed by a failure", rows, w.missing(oldWiki), downtime)

	run.file("wiki/compose.yaml", wikiProject)
	beforeMigration := w.newRestorePoint(func() {
		rows, downtime = w.writeDuring(func() { run.apply(config(newWiki)) })
	})
	newSchema := w.schema()
	added, dropped := onlyInFirst(newSchema, oldSchema), onlyInFirst(oldSchema, newSchema)
	if !slices.Contains(added, "block_target|bt_id|integer") || !slices.Contains(dropped, "pagelinks|pl_title|text") {
		t.Errorf("the migration has only added %q and dropped %q", added, dropped)
	}
	w.report("migration", rows, w.missing(oldWiki)+w.missing(newWiki), downtime)

	beforeReturn := w.newRestorePoint(func() {
		rows, downtime = w.writeDuring(func() { run.apply(config(oldWiki, `restore_point = "`+beforeMigration+`"`)) })
	})
	w.hasSchema(oldSchema)
	run.settled()
	lost, undone := w.missing(oldWiki), w.missing(newWiki)
	if want := len(w.acknowledged[newWiki]); undone != want {
		t.Errorf("the return has undone %d rows, want all %d since the migration", undone, want)
	}

	// The undone rows must be in the restore point that the return has taken.
	run.apply(config(newWiki, `restore_point = "`+beforeReturn+`"`))
	w.hasSchema(newSchema)
	w.report(fmt.Sprintf("return by restore_point, with %d rows kept only in %s", undone, beforeReturn), rows, lost+w.missing(newWiki), downtime)
	run.destroy()
}
