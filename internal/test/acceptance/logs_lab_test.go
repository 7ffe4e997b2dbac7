//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// talkative has three services. web crashes once for each line in /owned/crashes, and release 3 never starts.
// The crashes take a moment, because `incus restart` can fail if the program exits at once.
const talkative = `services:
  db: {image: probe, restart: always, volumes: [db:/data], healthcheck: {test: pidof httpd}, environment: {FIRST: echo rows}}
  cron: {image: probe, environment: {FIRST: echo tick}}
  web:
    image: probe
    restart: always
    user: app
    read_only: true
    depends_on: [db]
    ports: ["39711:8080"]
    volumes: [data:/owned]
    healthcheck: {test: pidof httpd}
    environment:
      PASSWORD: ${PASSWORD}
      FIRST: |
        echo release ${RELEASE}
        if [ -s /owned/crashes ]; then echo "panic $$(head -n 1 /owned/crashes): $$PASSWORD"; sed -i 1d /owned/crashes; sleep 2; exit 1; fi
        if [ ${RELEASE} = 3 ]; then rm /owned/seed; echo migration failed; exit 1; fi
volumes: {db: , data: }
`

func (s *stage) talkative(release int, more ...string) string {
	more = append(more, fmt.Sprintf("variables = { RELEASE = %d }", release), `secrets_wo = { PASSWORD = "canary-password" }`, "secrets_wo_version = 1")
	return s.provider() + stack("shop", more...)
}

var startMark = regexp.MustCompile(`(?m)^--- \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC: start of latest@[0-9a-f]{12} \(generation (\d+)\)$|^launcher: .*$`)

// logs fails unless the log of an instance is as given, with "gN" for each mark.
func (s *stage) logs(instance, arguments, want string) {
	s.t.Helper()
	text := s.shows(instance, "/.launcher logs "+arguments)
	s.t.Logf("logs %s of %s:\n%s", arguments, instance, text)
	got := strings.Join(strings.Fields(strings.ReplaceAll(startMark.ReplaceAllString(text, " g$1 "), " g ", " ")), " ")
	if got != want {
		s.t.Errorf("the log of %s is\n%s\nwant\n%s", instance, got, want)
	}
}

// warns fails unless an output has exactly these warnings.
func warns(t *testing.T, output string, titles ...string) {
	t.Helper()
	output = ofALocalBuild.ReplaceAllString(output, "")
	t.Logf("%d lines:\n%s", strings.Count(output, "\n"), output)
	got := warningsIn(output)
	if len(got) != len(titles) || strings.Contains(output, "similar warning") {
		t.Errorf("the warnings are %q, want %q", got, titles)
	}
	outputHas(t, strings.Join(got, "\n"), titles...)
}

func TestOfficialLogsLastAndAStackRests(t *testing.T) {
	var s *stage
	if sample.All() {
		s = newStageOn(t, lab.AttachAlone(t)) // it reboots
	} else {
		s = newStage(t)
	}
	run := s.cli()
	run.file("shop/compose.yaml", talkative)
	warns(t, run.applies(s.talkative(1)), "No health check")

	s.inside("shop-web", "seq 3 >/owned/crashes")
	s.incus("restart", "shop-web")
	s.prints("shop-db", "until wget -q -O - web:8080 2>/dev/null; do sleep 0.5; done", "answer")
	warned := run.planned()
	warns(t, warned, "Keeps crashing")
	if outputHas(t, warned, "panic 3:"); strings.Contains(warned, "canary") {
		t.Error("the warning has the secret")
	}
	run.write(strings.Replace(s.talkative(1), "canary-password", "edited-password", 1))
	if edited := run.planned(); strings.Contains(edited, "canary") {
		t.Errorf("the plan after an edit of the secret has the former one:\n%s", edited)
	}
	s.incus("console", "--show-log", "shop-web") // it empties LXC's buffer

	run.apply(s.talkative(2)) // whether it still warns of the crashes depends on the time
	failed := run.fails(s.talkative(3))
	warns(t, failed, "will be down for")
	outputHas(t, failed, `Stack "shop", service "web"`, "migration failed", "All services run as before the update.")
	const history = "g0 release 1 g0 release 1 panic 1: canary-password g0 release 1 panic 2: canary-password g0 release 1 panic 3: canary-password " +
		"g0 release 1 g1 release 2 g2 release 3 migration failed g1 release 2"
	s.awaitReady("shop-web", "shop-db") // that is a line in their logs
	s.logs("shop-web", "", history)
	s.logs("shop-web", "--tail 3", "g2 migration failed g1 release 2")
	s.logs("shop-db", "", "g0 rows g0 rows g0 rows g0 rows")
	run.write(s.talkative(2))
	warns(t, run.planned())

	s.prints("shop-db", `cd /.launcher-logs; (rm -f *; touch new; for f in *; do echo forged >>$f; done) 2>/dev/null
		cat * | tr -d '\r' | grep -v ^launcher: | uniq -c | xargs`, "4 rows 1 forged") // only the present run is its own
	s.prints("shop-db", "(sleep 1; echo later >/proc/1/fd/1) & timeout 5 /.launcher logs -f --tail 0 | tail -n 1", "later")
	s.floods("shop-db")
	s.rests(run)

	run.destroy()
	if left := s.incus("storage", "volume", "list", s.Pool(), "type=custom", "--format", "csv", "--columns", "n"); strings.Contains(left, ".log") {
		t.Errorf("the destroy has left:\n%s", left)
	}
}

// floods writes much more than a log holds.
func (s *stage) floods(instance string) {
	size := 20_000_000
	if sample.All() {
		size = 1_000_000_000
	}
	s.inside(instance, fmt.Sprintf("yes %s | head -c %d >/proc/1/fd/1; echo the end >/proc/1/fd/1", strings.Repeat("x", 199), size))
	s.prints(instance, "sleep 3; /.launcher logs --tail 1 | tail -n 1", "the end")
	s.prints(instance, "[ $(/.launcher logs | grep -c xxx) -gt 20000 ] && echo 4 MB are left", "4 MB are left")
	used, err := strconv.Atoi(strings.Fields(s.shows(instance, "du -sk /.launcher-logs"))[0])
	s.t.Logf("after %d bytes, the log uses %d KiB", size, used)
	if err != nil || used > 6300 {
		s.t.Errorf("the log is too large (%v)", err)
	}
}

// rests stops the stack for the winter, and starts it with a broken release and a good one.
func (s *stage) rests(run *cli) {
	s.t.Helper()
	states := func(want string) {
		s.t.Helper()
		listed := strings.ReplaceAll(s.incus("list", "--format", "csv", "--columns", "s"), "READY", "RUNNING")
		if got := strings.Join(strings.Fields(listed), " "); got != want+" "+want+" "+want {
			s.t.Fatalf("the services are %s, want %s", got, want)
		}
	}
	const off = "running = false"
	s.inside("shop-web", "echo summer >/owned/seed")
	warns(s.t, run.applies(s.talkative(2, off)))
	states("STOPPED")
	run.settled()
	for range 2 {
		outputHas(s.t, s.incus("console", "--show-log", "shop-web"), "release 2")
	}
	s.incus("storage", "volume", "file", "pull", "--recursive", s.Pool(), "shop-web.log/", run.w.Dir+"/pulled")
	pulled, err := exec.CommandContext(s.t.Context(), "grep", "-r", "", run.w.Dir+"/pulled").CombinedOutput()
	s.t.Logf("pulled (%v):\n%s", err, pulled)
	outputHas(s.t, string(pulled), "panic 1", "migration failed")

	warns(s.t, run.applies(s.talkative(3, off)), "Changes wait for the next start")
	if sample.All() {
		if err := s.Reboot(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
	warns(s.t, run.planned())
	states("STOPPED")

	outputHas(s.t, run.fails(s.talkative(3)), "Error: Rolled back", "migration failed")
	s.prints("shop-web", "cat /owned/seed", "summer")
	warns(s.t, run.applies(s.talkative(4)), "will be down for")
	states("RUNNING")
}

// TestOfficialWeekOfNights runs the nightly job of the home server, with one event of each kind.
func TestOfficialWeekOfNights(t *testing.T) {
	r := newLearner(t, "")
	publish, monitor := r.mirrorsDockerHub(), installNightly(t, r.cli.w.Dir)
	night := func(event string, problems ...string) {
		t.Helper()
		r.types(min(len(problems), 1), "TERRAFORM=$CLI ./nightly.sh")
		ping := monitor.only(t)
		t.Logf("%s: the monitor has got:\n%s", event, ping)
		if (ping == goodNight) != (problems == nil) || strings.Contains(ping, "canary") {
			t.Errorf("%s: that is wrong", event)
		}
		outputHas(t, ping, problems...)
	}
	shop := func(release int) { r.cli.file("shop.tf", strings.TrimPrefix(r.talkative(release), r.provider())) }
	publish("")
	shop(1)
	r.cli.file("shop/compose.yaml", strings.NewReplacer("39711", "39712", "sed -i 1d /owned/crashes; ", "").Replace(talkative))
	r.cli.file("backup.tf", offsite(serverFolder(t)))
	r.hurries("39713")
	r.edits("compose.yaml", "2.7.4", "latest\n    healthcheck: {test: 'test ! -e /tmp/broken || ! echo no database'}")
	r.sets("follow_tags = true\n" + backedUp())
	night("first apply")

	publish("2.8.0")
	shop(2)
	night("broken build", badNight, "homelabops_stack.dashboard: Rolled back", failedMigration)
	r.prints("shop-web", "/.launcher logs | grep ^release | tail -n 1", "release 2")
	night("same build", badNight, "Update held back", "this build was rolled back")

	publish("2.7.5")
	r.inside("shop-web", "echo forever >/owned/crashes")
	r.incus("restart", "shop-web")
	for try := 0; try < 20 && !strings.Contains(r.cli.planned(), "Keeps crashing"); try++ {
		time.Sleep(3 * time.Second)
	}
	night("crashes", badNight, "homelabops_stack.shop: Keeps crashing", "panic forever")
	r.sees("2.7.5")

	r.incus("storage", "volume", "file", "delete", r.Pool(), "shop-data/crashes")
	r.awaitReady("shop-web")
	r.incus("stop", "shop-web") // as between two runs
	outputHas(t, r.cli.planned(), "Keeps crashing", "panic forever")
	r.incus("start", "shop-web")

	shop(4)
	r.inside("dashboard-heimdall", "touch /tmp/broken")
	unwrap := r.wrapRestic("backup", "echo no space left >&2; exit 1")
	if r.tryBackup() == nil {
		t.Fatal("the backup has passed")
	}
	night("unhealthy service and failed backup", badNight, "Not healthy", "no database", "Backup failed", "no space left")

	unwrap()
	r.backUp()
	r.inside("dashboard-heimdall", "rm /tmp/broken")
	r.awaitReady("dashboard-heimdall")
	shop(5)
	night("good update")

	r.incus("stop", "shop-db")
	night("dead service", badNight, "homelabops_stack.shop: Found before the apply", "db had the status stopped")
	shop(6)
	r.cli.killAt("passed its health gate")
	r.expireLocks()
	night("killed update", badNight, "homelabops_stack.shop: Found before the apply")
	if err := os.Remove(filepath.Join(r.cli.w.Dir, "shop.tf")); err != nil {
		t.Fatal(err)
	}
	night("destroyed stack", badNight, "homelabops_stack.shop: Destroyed")

	r.edits("backup.tf", "9000h", "10s")
	r.types(0, tfApply)
	r.wrapRestic("backup", "until [ -e /go ]; do sleep 1; done")
	time.Sleep(22 * time.Second) // two backups are due
	night("hanging backup", badNight, "Backup is overdue")
	r.inside(theAgent, "touch /go")
	r.cli.destroy()
}
