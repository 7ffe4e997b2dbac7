//go:build lab

package acceptance_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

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

// wikiDoor is a proxy that holds requests. Its second site has a server that counts requests, and answers none.
const wikiDoor = `
resource "homelabops_app" "door" {
  name      = "door"
  type      = "caddy"
  image     = "caddy:2.11.2"
  replicas  = 1
  ports     = ["` + wikiListen + `:443:443"]
  rollout   = { min_healthy_time = "1s", settle_time = "1s" }
  upstreams = { wiki = { app = homelabops_stack.wiki.services["web"].id } }
  params = {
    sites = {
      "wiki.test" = { upstream = "wiki", port = 80, config = "tls internal", hold = "3m" }
      "mute.test" = { upstream = "wiki", port = 81, config = "tls internal", hold = "1m" }
    }
  }
}
`

// muteServer writes a line for each connection to port 81, and closes it.
const muteServer = `$s = stream_socket_server("tcp://0.0.0.0:81"); ` +
	`while ($c = stream_socket_accept($s, 3)) { echo fgets($c); fclose($c); }`

// wikiClient sends each request to the proxy, on a connection of its own. So it never repeats one.
var wikiClient = &http.Client{Timeout: 4 * time.Minute, Transport: &http.Transport{
	DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, wikiListen+":443")
	},
}}

// pageOf returns the body and the header of a response with status 200.
func pageOf(response *http.Response, err error) (string, http.Header, error) {
	if err != nil {
		return "", nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", response.Status, body)
	}
	return string(body), response.Header, err
}

// wiki is a client of MediaWiki. Each row that it writes is a new page.
type wiki struct {
	*stage
	attempts     int
	failures     []error             // in the last writeDuring
	acknowledged map[string][]string // titles by the release that has saved them
}

func (w *wiki) write() error {
	w.attempts++
	title := fmt.Sprint("Row", w.attempts)
	body, header, err := pageOf(wikiClient.PostForm("https://wiki.test/api.php", url.Values{
		"action": {"edit"}, "format": {"json"}, "title": {title}, "text": {"[[Main Page]]"}, "token": {`+\`},
	}))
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

func (w *wiki) read() error {
	_, _, err := pageOf(wikiClient.Get("https://wiki.test/api.php?action=query&format=json&list=recentchanges"))
	return err
}

// writeDuring writes and reads before, during and after a change. It returns the number of rows, and the time of the slowest request.
func (w *wiki) writeDuring(change func()) (rows int, wait time.Duration) {
	w.t.Helper()
	var lock sync.Mutex
	w.failures = nil
	send := func(request func() error) {
		began := time.Now()
		err := request()
		lock.Lock()
		defer lock.Unlock()
		wait = max(wait, time.Since(began))
		if err != nil {
			w.failures = append(w.failures, err)
		}
	}
	before := w.attempts
	send(w.write)
	ctx, stop := context.WithCancel(w.t.Context())
	defer stop()
	var done sync.WaitGroup
	for _, request := range []func() error{w.write, w.read} {
		done.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
				send(request)
			}
		})
	}
	change()
	stop()
	done.Wait()
	send(w.write)
	return w.attempts - before, wait
}

// sendsOnce checks that the proxy doesn't repeat a request that has arrived.
func (w *wiki) sendsOnce() {
	w.t.Helper()
	var done sync.WaitGroup
	done.Go(func() {
		if _, _, err := pageOf(wikiClient.Get("https://mute.test/once")); err == nil || !strings.Contains(err.Error(), "Back soon") {
			w.t.Errorf("a request without an answer gets %v", err)
		}
	})
	received := w.incus("exec", "wiki-web", "--", "php", "-d", "error_reporting=0", "-r", muteServer)
	done.Wait()
	if strings.Count(received, "GET /once") != 1 {
		w.t.Errorf("the server has received:\n%s", received)
	}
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

func (w *wiki) report(what string, rows, lost int, wait time.Duration) {
	w.t.Helper()
	w.t.Logf("%s: %d rows acknowledged, %d lost, %d requests failed, longest wait %.1f s", what, rows, lost, len(w.failures), wait.Seconds())
	if len(w.failures) > 0 {
		w.t.Errorf("%s: requests have failed: %v", what, w.failures)
	}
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
		return w.provider() + stack("wiki", append(more, fmt.Sprintf("variables = { TAG = %q }", tag))...) + wikiDoor
	}
	unattended := func(config string) string {
		return strings.Replace(config, quickStack, `rollout = { rehearse = true, min_healthy_time = "0s", settle_time = "10s" }`, 1)
	}
	run.file("wiki/compose.yaml", wikiProject)
	run.apply(config(oldWiki))
	oldSchema := w.schema()
	w.sendsOnce()

	run.file("wiki/compose.yaml", wikiProject+wikiFailure)
	rows, wait := w.writeDuring(func() {
		out := run.fails(unattended(config(newWiki)))
		says(t, out, "Error: Rehearsal failed")
		says(t, out, "found the table mediawiki.block_target")
	})
	w.hasSchema(oldSchema)
	w.report("rehearsed migration followed by a failure", rows, w.missing(oldWiki), wait)
	rows, wait = w.writeDuring(func() {
		out := run.fails(config(newWiki))
		says(t, out, "Error: Rolled back")
		says(t, out, "found the table mediawiki.block_target")
	})
	w.hasSchema(oldSchema)
	w.report("migration followed by a failure", rows, w.missing(oldWiki), wait)

	run.file("wiki/compose.yaml", wikiProject)
	beforeMigration := w.newRestorePoint(func() {
		rows, wait = w.writeDuring(func() { run.apply(unattended(config(newWiki))) })
	})
	newSchema := w.schema()
	added, dropped := onlyInFirst(newSchema, oldSchema), onlyInFirst(oldSchema, newSchema)
	if !slices.Contains(added, "block_target|bt_id|integer") || !slices.Contains(dropped, "pagelinks|pl_title|text") {
		t.Errorf("the migration has only added %q and dropped %q", added, dropped)
	}
	w.report("migration", rows, w.missing(oldWiki)+w.missing(newWiki), wait)

	beforeReturn := w.newRestorePoint(func() {
		rows, wait = w.writeDuring(func() { run.apply(config(oldWiki, `restore_point = "`+beforeMigration+`"`)) })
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
	w.report(fmt.Sprintf("return by restore_point, with %d rows kept only in %s", undone, beforeReturn), rows, lost+w.missing(newWiki), wait)
	run.destroy()
}
