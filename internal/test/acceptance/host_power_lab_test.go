//go:build lab

package acceptance_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// diesAt applies a configuration until the provider logs a line. It then calls last, and kills the CLI and the provider.
func (c *cli) diesAt(config, line string, last func()) {
	c.t.Helper()
	c.write(config)
	apply := c.w.Command(c.t.Context(), "apply", "-auto-approve", "-input=false", "-no-color")
	apply.Env, apply.SysProcAttr = append(apply.Env, "TF_LOG_PROVIDER=INFO"), &syscall.SysProcAttr{Setpgid: true}
	log, err := apply.StderrPipe()
	if err == nil {
		err = apply.Start()
	}
	if err != nil {
		c.t.Fatal(err)
	}
	defer func() {
		_ = syscall.Kill(-apply.Process.Pid, syscall.SIGKILL)
		_ = apply.Wait()
	}()
	var seen strings.Builder
	for lines, wanted := bufio.NewScanner(log), regexp.MustCompile(line); lines.Scan(); {
		if wanted.MatchString(lines.Text()) {
			last()
			return
		}
		fmt.Fprintln(&seen, lines.Text())
	}
	c.t.Fatalf("the apply ended before %q:\n%s", line, &seen)
}

// running describes the running instances of an App, such as "candidate 1.1.0".
func (s *stage) running(name string) []string {
	s.t.Helper()
	var all []incus.Instance
	out, err := s.Incus(s.t.Context(), "query", "/1.0/instances?recursion=1&project="+s.project)
	if err == nil {
		err = json.Unmarshal([]byte(out), &all)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	var running []string
	for _, i := range all {
		if i.Config[app.KeyApp] == name && i.Running() {
			running = append(running, i.Config[app.KeyPhase]+" "+i.Config[app.KeyVersion])
		}
	}
	return running
}

// shop returns a proxy, an application that exits if it can't reach its database, and that database. Incus would start them in this order.
func (s *stage) shop(version, database string) string {
	const service = "#!/bin/sh\nnc -w 20 \"$(nslookup -type=a store.incus | sed -n 's/^Address: //p')\" 5432 </dev/null || poweroff -f\n" +
		"exec /usr/local/bin/webserver -version "
	return s.patientProvider() + fmt.Sprintf(`
resource "homelabops_app" "proxy" {
  name      = "balancer"
  type      = "haproxy"
  image     = "haproxy/trixie"
  replicas  = 1
  upstreams = { web = { app = homelabops_app.web.id } }
  params    = { frontends = [{ name = "web", port = 80, upstream = "web", upstream_port = 8080 }] }
  endpoint  = { listen_address = %[1]q, ports = [{ listen = 80 }] }
  rollout   = { min_healthy_time = "2s", settle_time = "2s" }
}

resource "homelabops_app" "web" {
  name      = "shop"
  type      = "generic-stateless"
  image     = "web/%[3]s"
  replicas  = 2
  upstreams = { db = { app = homelabops_app.db.id, restore = false } }
  files     = { "/etc/lab/service" = { mode = "0755", content = %[4]q } }
  health    = { http = { port = 8080 }, %[5]s }
  rollout   = { min_healthy_time = "2s", settle_time = "2s", drain_timeout = "2s" }
}

resource "homelabops_app" "db" {
  name     = "store"
  type     = "postgres"
  image    = "docker:postgres:17.6"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data" } }
  endpoint = { listen_address = %[2]q, ports = [{ listen = 5432 }] }
  rollout  = { min_healthy_time = "2s", settle_time = "2s" }

  secrets_wo         = { superuser = "s3cret" }
  secrets_wo_version = 1
}
`, s.listen, database, version, service+version+"\n", slowChecks)
}

func TestOnHostAppsWorkAgainAfterABoot(t *testing.T) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab, "web/1.0.0", "web/1.1.0", "haproxy/trixie")
	run, database := s.cli(), s.ForwardAddress(t)
	dsn := "host=" + database + " user=postgres password=s3cret dbname=postgres sslmode=disable"
	works := func(when string, versions ...string) {
		t.Helper()
		soon(t, when, func() error {
			if _, err := query(t.Context(), dsn, "select 1"); err != nil {
				return err
			}
			for range 4 { // the proxy alternates between the replicas
				if answer, err := call("http://"+s.listen, ""); err != nil || !slices.Contains(versions, answer) {
					return errors.Join(fmt.Errorf("the proxy answers %q, want one of %v", answer, versions), err)
				}
			}
			return nil
		})
		running := s.running("shop")
		if t.Logf("%s: proxy and database answer; the application runs as %q", when, running); len(running) < 2 {
			t.Fatal("a replica is down")
		}
	}
	run.apply(s.shop("1.0.0", database))
	w := startWriterWith(t, dsn, slowRows)
	works("after the creation", "1.0.0")

	h.ShutDown(t)
	h.Boot(t)
	works("after a reboot", "1.0.0")
	run.settled()

	run.diesAt(s.shop("1.1.0", database), "replica 1 of 2: check that .* stays healthy", func() { h.CutPower(t) })
	h.Boot(t)
	works("after a power cut in a blue-green update", "1.0.0", "1.1.0")
	run.apply(s.shop("1.1.0", database))
	works("after the next apply", "1.1.0")
	run.settled()
	w.check(t, "after two boots")
}

// powerCut is an update from version 1.0.0 to 1.1.0 that loses power, and the apply after the boot.
type powerCut struct {
	pool   string
	step   string // a part of the log line with which the step begins; empty for an App that is not updated
	moveTo string // pool to which the update moves the volume; empty for none
	next   string // version of the next apply
}

// A boot takes minutes, so the Apps of a list share one. Their applies are killed one after the other, and the power is cut during the step
// of the last.
var powerCuts = [][]powerCut{{
	{pool: lab.HostLVM, next: "1.0.0"},
	{pool: lab.HostZFS, step: "its final name", next: "1.1.0"},
	{pool: lab.HostLVM, step: "snapshot the volumes", next: "1.0.0"},
}, {
	{pool: lab.HostLVM, step: atTheGate, next: "1.0.0"},
	{pool: lab.HostZFS, step: atTheGate, next: "1.0.0"},
}, {
	{pool: lab.HostZFS, step: "stays healthy", next: "1.1.0"},
	{pool: lab.HostZFS, step: "only_changes=true", moveTo: lab.HostLVM, next: "1.1.0"},
}}

const atTheGate = "wait until the new instance"

func TestOnHostPowerCutDuringUpdates(t *testing.T) {
	for _, cuts := range powerCuts {
		t.Run("cut at "+cuts[len(cuts)-1].step, func(t *testing.T) { cutPower(t, cuts) })
	}
}

func cutPower(t *testing.T, cuts []powerCut) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab, notesImages...)
	var apps []*notes
	for at, cut := range cuts {
		n := s.notes(fmt.Sprint("notes", at), fmt.Sprintf("pool = %q", cut.pool))
		apps = append(apps, n)
		n.apply(n.version("1.0.0"))
		n.add(t)
		if cut.step == "" {
			continue
		}
		n.volume = fmt.Sprintf("pool = %q", cmp.Or(cut.moveTo, cut.pool))
		n.diesAt(n.version("1.1.0"), cut.step, func() {
			if at == len(cuts)-1 {
				time.Sleep(time.Second) // the server has begun the step
				h.CutPower(t)
			}
		})
	}
	h.Boot(t)
	for at, cut := range cuts {
		t.Run(cut.pool+" "+cmp.Or(cut.step, "idle"), func(t *testing.T) { apps[at].in(t).recovers(t, cut) })
	}
}

// recovers writes to the instance that runs after a boot, and applies again.
func (n *notes) recovers(t *testing.T, cut powerCut) {
	running, before := n.running(n.name), n.rows
	scenario := fmt.Sprintf("%q ran after the boot, then %s was applied", running, cut.next)
	if len(running) > 1 {
		t.Fatalf("%s: two instances use one volume", scenario)
	}
	if cut.step == atTheGate && cut.pool == lab.HostLVM && !slices.Contains(running, "candidate 1.1.0") { // its server had time to flush
		t.Fatalf("%s: the test needs a candidate that has run", scenario)
	}
	if len(running) == 1 || cut.step == "" {
		soon(t, scenario, func() error { _, err := n.ask("/", ""); return err })
		n.add(t)
	}
	out := n.applies(n.version(cut.next))
	if slices.Contains(running, "candidate 1.1.0") && cut.next != "1.1.0" {
		kept := named(t, out, `The newer data is in snapshot (\S+) of volume (\S+) in pool`)
		if cut.pool == lab.HostZFS {
			kept[1] = named(t, out, `original is now the volume (\S+),`)[0]
		}
		n.incus("storage", "volume", "copy", cut.pool+"/"+kept[1]+"/"+kept[0], cut.pool+"/kept")
		n.incus("storage", "volume", "attach", cut.pool, "kept", n.name, "/kept")
		if got := n.shows(n.name, "sqlite3 /kept/notes.db 'select count(*) from rows'"); got != fmt.Sprint(n.rows) {
			t.Errorf("%s: the kept snapshot has %s rows, want %d", scenario, got, n.rows)
		}
		n.incus("storage", "volume", "detach", cut.pool, "kept", n.name)
		scenario += fmt.Sprintf(" and kept %d rows in %s/%s", n.rows, kept[1], kept[0])
		n.rows = before
	}
	n.serves(t, scenario, cut.next)
	plan, err := n.w.Plan(t.Context())
	n.expect(0, plan, err)
}
