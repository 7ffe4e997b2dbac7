//go:build lab

package acceptance_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// site is the example of the module postgres-ha on an ordinary cluster, with its default settings. This machine is a client on the LAN.
type site struct {
	*scene
	run     *cli
	example string
	address string
	edge    string   // the image with keepalived
	rows    []string // the IDs that the web App has confirmed

	repository string // outside the cluster
}

func newSite(t *testing.T, images ...string) *site {
	t.Helper()
	return newSiteWith(t, newStage(t).restServer(), images...)
}

// newSiteWith returns an empty cluster whose site has its backups in the repository of restServer.
func newSiteWith(t *testing.T, repository string, images ...string) *site {
	t.Helper()
	s := &site{scene: newOrdinaryScene(t, images...), edge: "haproxy/3.0.11"}
	s.repository = s.offerRepository(repository)
	s.run = &cli{t: t, w: s.w}
	s.address = s.LANAddress(0).String()
	s.w.Env = append(s.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket("m1"))

	s.do(os.CopyFS(filepath.Join(s.w.Dir, "module"), os.DirFS("../../../examples/modules/postgres-ha")))
	text, err := os.ReadFile(filepath.Join(s.w.Dir, "module/example/main.tf"))
	s.do(err)
	s.example = strings.Replace(string(text), `"../"`, `"./module"`, 1)
	s.run.write(s.example)
	out, err := s.w.Run(t.Context(), "get", "-no-color")
	s.run.expect(0, out, err)
	return s
}

func (s *site) choose(web, postgres string) {
	s.run.file("terraform.tfvars", fmt.Sprintf(`lan = { interface = %q, address = %q, prefix_length = 24 }
images = { web = "example/guestbook:%s", postgres = %q, keepalived = %q }
passwords = { superuser = "super-6f1d", replication = "replication-6f1d", restapi = "restapi-6f1d", owner = "owner-6f1d" }
repository = %q
backup_password = %q
`, lab.LANInterface, s.address, web, postgres, s.edge, s.repository, resticPassword))
}

// offerRepository returns the address at which the cluster reaches the repository of restServer.
func (s *scene) offerRepository(repository string) string {
	return "rest:http://" + s.Offer(s.t, strings.Trim(strings.TrimPrefix(repository, "rest:http:"), "/")) + "/"
}

// sql runs a statement as the superuser, from an instance of the web App.
func (s *site) sql(statement string) string {
	s.t.Helper()
	web := strings.Fields(s.list("list", "^web-", "status=running", "--columns", "n"))[0]
	return strings.TrimSpace(s.Exec(s.t, s.project, web, "sh", "-c", `PGPASSWORD=super-6f1d psql "$DATABASE_URL&user=postgres" -XAtc "$0"`, statement))
}

// underLoad adds rows during a call. It fails if any confirmed row is lost afterwards.
func (s *site) underLoad(what string, do func()) load.Result {
	s.t.Helper()
	clients := load.Start(s.t.Context(), "http://"+s.address+"/", 2)
	do()
	result := clients.Stop()
	for body := range maps.Keys(result.Bodies) {
		s.rows = append(s.rows, strings.Fields(body)[1])
	}

	stored := s.sql("select id from entries")
	lost := slices.DeleteFunc(slices.Clone(s.rows), func(id string) bool { return strings.Contains(stored, id) })
	s.t.Logf("%s: %d requests, %d failed, %d of %d rows lost", what, result.Sent, result.Failed, len(lost), len(s.rows))
	if len(lost) > 0 || len(result.Bodies) == 0 {
		s.t.Errorf("%s: want new rows, and none lost: %s", what, result)
	}
	return result
}

// nodeWith returns the node of the instance with an address.
func (s *site) nodeWith(address string) string {
	all := s.list("list", "--columns", "L4")
	found := regexp.MustCompile(`(m\d),[^,]*\b` + regexp.QuoteMeta(address+" ")).FindStringSubmatch(all)
	if found == nil {
		s.t.Fatalf("no instance has the address %s: %s", address, all)
	}
	return found[1]
}

func (s *site) primaryNode() string { return s.nodeWith(s.sql("select host(inet_server_addr())")) }

// secondsUntil returns when a path has answered ten times in a row, and how long after a moment the first of these answers came.
func (s *site) secondsUntil(path string, since time.Time) (seconds float64) {
	row := 0
	await(s.t, path+" answers", func() bool {
		if _, err := callWithin(4*time.Second, "http://"+s.address+path, ""); err != nil {
			row = 0
			return false
		}
		if row++; row == 1 {
			seconds = time.Since(since).Seconds()
		}
		return row == 10
	})
	return seconds
}

func TestOfficialSiteOnAnOrdinaryCluster(t *testing.T) {
	s := newSite(t, "postgres/bookworm", "postgres/bookworm-security", "haproxy/trixie")
	_, err := s.Incus(t.Context(), "image", "alias", "rename", "postgres/bookworm-security", "postgres/15.20")
	s.do(err)

	s.choose("1.0.0", "postgres/15.18")
	hasNoWarning(t, s.run.applies(s.example))
	s.showsNoPlainText()
	s.servesAgain(s.outlivesItsBusiestNode())
	s.run.settled()

	s.choose("1.0.1", "postgres/15.18")
	s.plansAsInTheReadme()
	good := s.underLoad("a good update", func() { hasNoWarning(t, s.run.applies(s.example)) })
	s.choose("1.0.2", "postgres/15.18")
	impatient := strings.Replace(s.example, "  health ", "  rollout = { healthy_deadline = \"30s\" }\n  health ", 1)
	broken := s.underLoad("a broken update", func() { s.run.rollsBack(impatient, "404") })
	if good.Failed+broken.Failed > 0 {
		t.Errorf("the updates of the web App have failed requests: %v, %v", good.Errors, broken.Errors)
	}

	s.choose("1.0.1", "postgres/15.20")
	s.underLoad("a minor update of PostgreSQL", func() { s.run.apply(s.example) })
	says(t, s.sql("show server_version"), "15.20")

	s.run.settled()
	s.run.destroy()
}

// TestOfficialSiteOnAClusterWithDebiansPackages builds the images as a user does, so that systemd runs Patroni, HAProxy and keepalived.
func TestOfficialSiteOnAClusterWithDebiansPackages(t *testing.T) {
	const base = "debian/13/networkd"
	s := newSite(t, base)

	began := time.Now()
	server := s.FirstMember().Server()
	built := mustShell(t, fmt.Sprintf("INCUS_DIR=%s INCUS_CONF=%s BASE=%s %s/module/example/build-images.sh", server.Dir, server.CLI, base, s.w.Dir))
	s.timed("the images", began)

	postgres := partOf(t, built, `postgres += "(.*?)"`)
	s.edge = partOf(t, built, `keepalived = "(.*?)"`)
	s.choose("1.0.0", postgres)
	hasNoWarning(t, s.run.applies(s.example))
	s.timed("the images and the site", began)

	s.outlivesItsBusiestNode()
	await(t, "both standbys follow", s.hasBothStandbys)
	s.run.settled()
}

func (s *site) plansAsInTheReadme() {
	s.run.installCommand()
	plan := exec.CommandContext(s.t.Context(), "sh", "-c", "homelabops plan")
	plan.Dir = s.w.Dir
	plan.Env = s.w.Command(s.t.Context()).Env
	out, err := plan.CombinedOutput()
	s.do(err)

	shown := strings.TrimPrefix(fromPage(s.t, "README.md", "A site on three servers", "text"), "$ homelabops plan\n")
	if !strings.Contains(string(out), shown) {
		s.t.Errorf("the README has another plan than:\n%s", out)
	}
}

// showsNoPlainText captures the frames of a node that gets its requests only from other nodes.
func (s *site) showsNoPlainText() {
	const marker = "a-text-that-no-wire-may-show"
	entrance := s.nodeWith(s.address)
	other := s.Members()[slices.IndexFunc(s.Members(), func(m lab.Member) bool { return m.Name != entrance })]
	edge := s.list("list", "^edge-", "location="+other.Name, "--columns", "n")

	frames, err := other.Capture(func() {
		_, err := s.Incus(s.t.Context(), "exec", edge, "--", "sh", "-ec", "for n in $(seq 12); do wget -qO- 'http://127.0.0.1/?"+marker+"'; done")
		if err != nil {
			s.t.Error(err)
		}
	})
	s.do(err)
	inClear := slices.DeleteFunc(slices.Clone(frames), func(frame []byte) bool {
		return !bytes.Contains(frame, []byte(marker)) && !bytes.Contains(frame, []byte("insert into entries"))
	})
	s.t.Logf("%d frames, %d with plain text", len(frames), len(inClear))
	if len(inClear) > 0 || len(frames) == 0 {
		s.t.Error("want frames, and no plain text in them")
	}
}

// outlivesItsBusiestNode turns off the node with the floating address and the primary, and turns it on again. No apply follows.
func (s *site) outlivesItsBusiestNode() (node string) {
	node = s.nodeWith(s.address)
	database := s.list("list", "^pg-db-", "location="+node, "--columns", "n")
	await(s.t, "the primary is on "+node, func() bool {
		_, err := s.Incus(s.t.Context(), "exec", database, "--", "patronictl", "-c", "/etc/patroni", "failover", "--force", "--candidate", database)
		if err != nil {
			s.t.Log(err) // it may be the primary already
		}
		time.Sleep(15 * time.Second) // for a new synchronous standby
		return s.primaryNode() == node
	})

	s.underLoad("the loss of "+node, func() {
		time.Sleep(5 * time.Second)
		s.do(s.PowerOff(s.t.Context(), node))
		off := time.Now()
		requests := s.secondsUntil("/health", off)
		s.t.Logf("requests work again after %.1f s, and writes after %.1f s", requests, s.secondsUntil("/", off))

		s.waitUntilOffline(node)
		s.endFault(node)
	})
	return node
}

func (s *site) hasBothStandbys() bool {
	return s.sql("select count(*) from pg_stat_replication where state = 'streaming'") == "2"
}

func (s *site) servesAgain(node string) {
	web := s.list("list", "^web-", "location="+node, "--columns", "n")
	edge := s.list("list", "^edge-", "location="+node, "--columns", "n")
	await(s.t, node+" serves again", func() bool {
		_, err := s.Incus(s.t.Context(), "exec", edge, "--", "sh", "-ec", "wget -qO- http://"+web+":8080/; wget -qO- http://127.0.0.1/")
		return err == nil && s.hasBothStandbys()
	})
}

const galeraOnANetwork = `
resource "homelabops_network" "apps" { name = "hl-apps" }

resource "homelabops_app" "db" {
  name     = "db"
  type     = "galera"
  image    = "mariadb:%s"
  replicas = 3
  network  = %s
  volumes  = { data = { path = "/var/lib/mysql" } }
  params   = { mariadb = { wsrep_sync_wait = "1" } }
  rollout  = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "2s" }

  secrets_wo         = { root = "not-a-real-secret" }
  secrets_wo_version = 1
}
`

func TestOfficialGaleraOnAnOrdinaryCluster(t *testing.T) {
	t.Parallel()
	s := newOrdinaryScene(t)
	run := &cli{t: t, w: s.w}
	config := func(version, network string) string {
		return s.block() + fmt.Sprintf(galeraOnANetwork, version, network)
	}
	sql := func(instance, statement string) string {
		return s.Exec(t, s.project, instance, "mariadb", "-pnot-a-real-secret", "-Ne", statement)
	}

	const network = "homelabops_network.apps.name"
	says(t, run.fails(config("10.11.18", "null")), "its replicas can't reach each other", `name = "hl-apps"`, "network = "+network)
	run.apply(config("10.11.18", network))
	sql("db-0-g0", "create database shop; create table shop.numbers (n int primary key); insert into shop.numbers values (4711)")

	run.apply(config("10.11.19", network))
	for _, member := range []string{"db-0-g1", "db-1-g1", "db-2-g1"} {
		says(t, sql(member, "select n from shop.numbers; show status like 'wsrep_cluster_size'"), "4711 wsrep_cluster_size 3")
	}
	outputHas(t, s.list("list", "^db-", "--columns", "L"), "m1 m2 m3")
	run.settled()
}
