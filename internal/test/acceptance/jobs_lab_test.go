//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

const dumpedShop = `services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: "${PASSWORD}"}
    volumes: [db:/var/lib/postgresql/data]
jobs:
  dump:
    image: postgres:17.6
    depends_on: [db]
    environment: {PGPASSWORD: "${PASSWORD}"}
    volumes: [dumps:/dumps]
    command: sh -c 'echo "with $$PGPASSWORD"; pg_dump -h db -U postgres shop >/dumps/shop.sql'
    triggers: {schedule: [{cron: "* * * * *", timezone: Europe/Berlin}]}
  count:
    image: example/service:1
    user: "1000"
    depends_on: [dump]
    volumes: [dumps:/dumps]
    entrypoint: [sh, -c, "mkdir /tmp/lock && grep -c acorn /dumps/shop.sql"]
    triggers: {manual: true}
  yearly: {image: "example/service:1", triggers: {manual: false, schedule: ["0 0 1 1 *"]}}
volumes: {db: , dumps: }
`

const withPassword = `secrets_wo = { PASSWORD = "canary-password" }` + "\nsecrets_wo_version = 1"

func TestOfficialJobDumpsPostgreSQL(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	box, run := s.inbox(), s.cli()
	run.file("shop/compose.yaml", dumpedShop)
	configure := func(more ...string) {
		run.write(s.provider() + stack("shop", append(more, withPassword)...) + homeMonitor(fmt.Sprintf("ping_url = %q", box.url)))
	}
	configure()
	u := s.shellIn(run)
	u.types(0, "homelabops apply -auto-approve")

	t.Log("the database doesn't exist yet")
	box.gets(t, time.Now(), "PROBLEM", "job dump of shop has failed with status 1")
	status := u.types(0, "homelabops status shop", "failed", `database "shop" does not exist`, "with ${PASSWORD}", "job yearly has not run yet")
	if strings.Contains(status+strings.Join(box.lines, ""), "canary-password") {
		t.Error("the status or a report has the secret")
	}
	u.types(0, "homelabops logs shop dump", "begins at", `database "shop" does not exist`, "has ended with status 1")
	atSecond(5)
	u.types(1, "homelabops run shop count", "job dump has failed with status 1, so count was not run")

	u.inside("shop-db", psql("create database shop")+"; "+psql("create table stock as select 'acorn' as name")+" shop")
	u.types(0, "homelabops run shop count; homelabops run --no-deps shop count", "run job dump first", "1\n1")
	box.gets(t, time.Now(), "RESOLVED", "job dump of shop")
	u.isRefused("homelabops run shop yearly", "manual: false")

	t.Log("a run in progress")
	atSecond(5)
	holding := u.begins("homelabops run shop dump sh -c 'echo holds; sleep 600'")
	holding.awaits("holds")
	u.types(125, "homelabops run shop dump", "has been running since")
	u.types(0, "homelabops restart shop", "Restarted and healthy: shop-db.")
	await(t, "the skipped run is reported", func() bool {
		return strings.Contains(run.runs("homelabops status shop"), "because the previous run had not ended")
	})
	configure(`overrides = { dump = { config = { "user.note" = "5" } } }`)
	applying := u.begins("homelabops apply -auto-approve")
	applying.awaits("wait for the run of job dump")
	holding.presses(ctrlC)
	holding.ends(130)
	applying.ends(0)
	u.plansNothing()

	t.Log("a reboot cuts off a run, and the next one follows")
	atSecond(5)
	holding = u.begins("homelabops run shop dump sh -c 'echo holds; sleep 600' || true")
	holding.awaits("holds")
	if err := s.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	holding.ends(0)
	await(t, "the job works again", func() bool {
		status, _ := run.tries("homelabops status shop")
		return strings.Contains(status, "job dump ended with status 0") && !strings.Contains(status, "PROBLEM")
	})
	u.types(0, "homelabops logs shop dump", "was cut off")

	t.Log("a stopped stack")
	configure("running = false")
	u.types(0, "homelabops apply -auto-approve")
	u.types(0, "homelabops run --no-deps shop count", "1")
	u.plansNothing()
	u.hasNoOneOff()
}

func (s *stage) hasNoOneOff() {
	s.t.Helper()
	await(s.t, "no container of run is left", func() bool { return s.incus("list", app.OneOffPrefix, "--format", "csv") == "" })
}

// The service web crashes as long as its volume has the file damaged.
const fragileShop = `services:
  web:
    image: example/service:1
    restart: always
    ports: ["39771:8080"]
    entrypoint: [sh, -c, '[ $$# = 0 ] || exec "$$@"; if [ -e /data/damaged ]; then echo "the index is damaged, $$KEY"; exit 1; fi; exec service', --]
    environment: {KEY: "key=${PASSWORD}"}
    healthcheck: {test: pidof httpd, interval: 1s}
    depends_on: [store]
    volumes: [data:/data]
  store: {image: "example/service:1", restart: always, volumes: [store:/data]}
volumes: {data: , store: }
`

func TestOfficialRunRepairsAService(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	run.w.Env = append(run.w.Env, s.overHTTPS()...)
	run.file("shop/compose.yaml", fragileShop)
	base := required + offsite(serverFolder(t))
	configure := func(more ...string) {
		impatient := `rollout = { min_healthy_time = "1s", healthy_deadline = "15s" }`
		run.write(base + strings.Replace(stack("shop", append(more, withPassword)...), quickStack, impatient, 1))
	}
	configure(backedUp())
	u := s.shellIn(run)
	u.types(0, "homelabops apply -auto-approve")

	u.runsCommands()
	u.survivesKilledRestarts()

	t.Log("the service crashes on its data")
	u.inside("shop-web", "echo rows >/data/rows; touch /data/damaged")
	u.types(0, "homelabops backup shop")
	if out := u.types(1, "homelabops restart shop web", "the index is damaged, key=${PASSWORD}"); strings.Contains(out, "canary") {
		t.Error("the failed restart shows the secret")
	}
	u.types(0, "homelabops run shop web rm /data/damaged; homelabops restart shop web")
	u.plansNothing()

	t.Log("its backup needs the same repair")
	run.write(base)
	u.types(0, "homelabops apply -auto-approve")
	for _, volume := range []string{"data", "store", "web-cache", "store-cache"} {
		u.incus("storage", "volume", "delete", s.Pool(), "shop-"+volume)
	}
	configure(backedUp(`restore = "latest"`), `on_failure = "keep"`)
	u.types(1, "homelabops apply -auto-approve", "the index is damaged", "homelabops run")
	u.types(0, "homelabops run shop web sh -c 'rm /data/damaged; wget -q -O - http://store:8080/release'", "starts on the data as you leave it", "1")
	u.types(0, "homelabops apply -auto-approve")
	u.types(0, "homelabops history shop", "shop-before-")
	u.prints("shop-web", "ls /data", "rows")
	u.plansNothing()

	t.Log("a destroy waits for a command")
	running := u.begins("homelabops run shop web sh -c 'echo begun; read line'")
	running.awaits("begun")
	destroying := u.begins("homelabops apply -destroy -auto-approve")
	destroying.awaits("wait for the command of `homelabops run shop web`")
	running.presses("\n")
	running.ends(0)
	destroying.ends(0)
}

func (u shellUser) runsCommands() {
	u.types(7, "echo piped | homelabops run --rm -e A=b -u 1000 -w /data shop web sh -c 'cat; echo $A $(id -u) $PWD; exit 7'", "piped\nb 1000 /data")
	u.types(127, "homelabops run --entrypoint missing shop web", "not found")
	u.types(0, "homelabops run -T shop web seq 100000 | (sleep 8; wc -l)", "100000")
	u.isRefused("homelabops run -p 80:80 shop web", "publishes no port")

	shell := u.begins("homelabops run shop web sh")
	shell.presses("tty; nslookup web | grep -c $(hostname -i); sleep 600\n")
	shell.awaits("/dev/pts/")
	shell.awaits("\n0\n") // the name still resolves only to the service
	u.plansNothing()
	shell.presses(ctrlC + "exit 3\n")
	shell.ends(3)
	u.hasNoOneOff()

	for _, signal := range []string{"TERM", "KILL"} {
		command := "trap 'echo " + signal + " >/data/stopped; exit' TERM; touch /data/begun; sleep 600 & wait"
		u.types(0, `homelabops run -T shop web sh -c "`+command+`" & until homelabops exec -T shop web rm /data/begun; do sleep 0.2; done; kill -`+signal+` $!`)
		u.hasNoOneOff()
		u.prints("shop-web", "cat /data/stopped; rm /data/stopped", signal)
	}
	for _, delay := range []string{"0.15", "0.4"} { // while the container is created
		u.types(0, "homelabops run -T shop web sleep 600 & sleep "+delay+"; kill -KILL $!")
		u.expireLocks()
	}
	u.hasNoOneOff()
	u.plansNothing()
}

func (u shellUser) survivesKilledRestarts() {
	kill := func() {
		u.types(0, "homelabops restart shop web 2>steps & until grep -q 'stop shop-web' steps; do sleep 0.05; done; "+
			"until incus config get shop-web "+app.KeyRestartsOff+" | grep -q .; do sleep 0.02; done; kill -KILL $!; rm steps")
		u.expireLocks()
		u.types(0, "homelabops status shop", "a restart of shop-web was interrupted", "`homelabops restart shop web`")
	}
	for _, repair := range []string{"homelabops restart shop web", "homelabops apply -auto-approve"} {
		kill()
		u.types(0, repair)
		if got := mustShell(u.t, fetch(u.gateway()+":39771/release")); strings.TrimSpace(got) != "1" {
			u.t.Errorf("after %s, the port answers %q", repair, got)
		}
		if status := u.types(0, "homelabops status shop"); strings.Contains(status, "PROBLEM") {
			u.t.Errorf("%s has left a problem", repair)
		}
		u.plansNothing()
	}
}

func TestOfficialRunRepairsTheBackupOfAnApp(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	base := s.provider() + offsite(serverFolder(t))
	notes := func(more ...string) string {
		const fragile = `command = ["sh", "-c", "[ ! -e /data/damaged ] && exec service"]`
		return base + strings.Replace(plainApp, quickStack, strings.Join(append(more, quickStack, fragile), "\n"), 1)
	}
	run.apply(notes(backedUp()))
	run.installCommand()
	run.runs("homelabops run --entrypoint touch notes /data/rows /data/damaged; homelabops backup notes")
	run.apply(base)
	for volume := range strings.FieldsSeq(s.incus("storage", "volume", "list", s.Pool(), "notes", "type=custom", "--format", "csv", "--columns", "n")) {
		s.incus("storage", "volume", "delete", s.Pool(), volume)
	}

	run.write(notes(backedUp(`restore = "latest"`), `on_failure = "keep"`))
	u := s.shellIn(run)
	u.types(1, "homelabops apply -auto-approve", "homelabops run")
	u.types(0, "homelabops run --entrypoint rm notes /data/damaged", "starts on the data as you leave it")
	u.types(0, "homelabops apply -auto-approve")
	u.types(0, "homelabops exec notes ls /data", "rows")
	u.plansNothing()
}

const jobsInPlaces = `services:
  web: {image: "example/service:1", restart: always, volumes: [data:/data]}
jobs:
  fetch:
    image: example/service:1
    user: "1000"
    entrypoint: [sh, -c, "echo $$(id -u) got $$(wget -q -O - http://web:8080/release)"]
    triggers: {schedule: ["* * * * *"]}
volumes: {data: }
`

const plainApp = `resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "generic-stateful"
  image    = "docker:example/service:1"
  replicas = 1
  volumes  = { data = { path = "/data" } }
  ` + quickStack + `
}
`

func TestOfficialJobsInARestrictedProject(t *testing.T) {
	s := newStage(t)
	s.incus("project", "set", s.project, "restricted=true", "restricted.snapshots=allow")
	run := s.cli()
	run.file("shop/compose.yaml", jobsInPlaces)
	run.write(s.provider() + stack("shop") + plainApp)
	u := s.shellIn(run)
	u.types(0, "homelabops apply -auto-approve")

	atSecond(5)
	u.types(0, "homelabops status shop", "job fetch ended with status 0")
	u.types(0, "homelabops run shop fetch", "1000 got 1")
	u.types(0, "homelabops apply -auto-approve -replace=homelabops_stack.shop; homelabops run shop fetch", "1000 got 1")
	u.types(0, "homelabops run --entrypoint '' notes -- sh -c 'echo repaired >/data/state'")
	u.prints("notes", "cat /data/state", "repaired")
	u.hasNoOneOff()
	u.plansNothing()
}

func TestOfficialJobWaitsForTheApplyAfterAKilledOne(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", jobsInPlaces)
	run.apply(s.provider() + stack("shop"))
	run.file("shop/compose.yaml", strings.ReplaceAll(jobsInPlaces, "service:1", "service:2"))
	run.killAt("take restore point")
	s.expireLocks()

	u := s.shellIn(run)
	runs := func() int { return strings.Count(run.runs("homelabops logs shop fetch"), "begins at") }
	before := runs()
	atSecond(5)
	u.types(0, "homelabops status shop", "PROBLEM", "interrupted")
	if runs() != before {
		t.Error("the job has run during the unfinished update")
	}
	u.types(0, "homelabops apply -auto-approve")
	await(t, "the run is made up for", func() bool { return strings.Contains(run.runs("homelabops logs shop fetch"), "1000 got 2") })
	u.plansNothing()
}

const withOfelia = `services:
  ofelia: {image: mcuadros/ofelia, volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"], environment: {TZ: Europe/Berlin}}
  web:
    image: example/service:1
    restart: always
    environment: [WORD]
    volumes: [./data:/data]
    labels:
      ofelia.enabled: "true"
      ofelia.job-exec.note.schedule: "@every 1m"
      ofelia.job-exec.note.command: sh -c 'echo "$$WORD ${WORD}" >/data/note'
`

func TestOfficialJobsOfOfeliaRun(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	run.w.Env = append(run.w.Env, s.overHTTPS()...)
	run.file("srv/shop/compose.yaml", withOfelia)
	run.file("srv/shop/.env", "WORD=acorn")
	run.file("terraform.tfvars", fmt.Sprintf("backup_repository = %q\nbackup_password = \"not-a-real-secret\"\n", serverFolder(t)))
	run.installCommand()

	run.apply(run.runs("homelabops init srv"))
	atSecond(5)
	s.prints("shop-web", "cat /data/note", "acorn acorn")
	run.settled()
}

func TestOfficialJobsOnACluster(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.installCommand()
	run.file("shop/compose.yaml", jobsInPlaces)
	run.file("spread/compose.yaml", `services:
  here: {image: "example/service:1", tmpfs: [/cache], deploy: {placement: {constraints: [node.hostname == m2]}}}
  there: {image: "example/service:1", tmpfs: [/cache], deploy: {placement: {constraints: [node.hostname == m1]}}}
`)
	config := func(node string) string {
		return s.block() + stack("shop", fmt.Sprintf("node = %q", node)) + stack("spread")
	}
	run.apply(config("m2"))
	says(t, run.runs("homelabops run shop fetch"), "1000 got 1")
	says(t, run.runs("homelabops run --entrypoint wget spread here -q -O - http://there:8080/release"), "1")

	run.apply(config("m3"))
	says(t, run.runs("homelabops status shop"), "job fetch ended with status 0")
	run.runs("homelabops run --entrypoint touch shop web /data/on-m3; homelabops exec -T shop web ls /data/on-m3")
	run.settled()

	s.do(s.PowerOff(t.Context(), "m3"))
	s.waitUntilOffline("m3")
	if _, err := run.tries("homelabops run shop fetch"); err == nil || !strings.Contains(err.Error(), "On offline nodes: shop-fetch") {
		t.Errorf("a run on an offline node: %v", err)
	}
	says(t, run.runs("homelabops status"), "node m3 is offline")
}

func TestOfficialManualOnJobs(t *testing.T) {
	const page, heading = "templates/guides/jobs.md", "Run a job on a schedule"
	r := newLearner(t, "jobs")
	const database = `services: {db: {image: "postgres:17.6", restart: always, environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}"}}}` + "\n"
	inLab := strings.NewReplacer("postgres:17", "postgres:17.6", "0 3 * * *", "* * * * *")
	r.cli.file("compose.yaml", database+inLab.Replace(fromPage(t, page, heading, "yaml")))
	r.edits("main.tf", `= "dashboard"`, `= "shop"`)
	r.sets(quickStack + "\n" + `secrets_wo = { DB_PASSWORD = "correct-horse" }` + "\nsecrets_wo_version = 1")
	r.cli.installCommand()
	r.types(0, "homelabops apply -auto-approve >/dev/null 2>&1")

	atSecond(5)
	outputHas(t, r.types(0, "homelabops status shop"), "job dump of shop has failed with status 1")
	r.inside("shop-db", psql("create database shop"))
	for line := range strings.Lines(fromPage(t, page, heading, "shell")) {
		r.types(0, strings.TrimSpace(line))
	}
	outputHas(t, r.read("shop.sql"), "PostgreSQL database dump complete")
	r.cli.destroy()
}
