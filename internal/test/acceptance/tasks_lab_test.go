//go:build lab

package acceptance_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// The service deaf has no handler for SIGTERM, so only a kill ends it.
const tasksFile = `services:
  migrate: {image: "example/service:1", entrypoint: [sh, -c, "echo ran >>/data/migrations"], volumes: [data:/data]}
  deaf: {image: "example/service:1", entrypoint: [sleep, 1d], restart: always, stop_grace_period: 2s}
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["39761:8080"]
    volumes: [data:/data]
    pre_stop: [{command: [sh, -c, "echo stopped >>/data/hooks"]}]
    healthcheck: {test: "if [ -e /data/broken ]; then echo the index is damaged; exit 1; fi; pidof httpd", interval: 1s, retries: 1}
    depends_on: {migrate: {condition: service_completed_successfully}}
  pair: {image: "example/service:1", restart: always, ports: ["39762:8080"], deploy: {replicas: 2}}
volumes: {data: }
`

// TestOfficialEverydayTasks restarts, backs up and returns to yesterday, by following only what the commands print.
func TestOfficialEverydayTasks(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	repository := serverFolder(t)
	configure := func(more ...string) {
		impatient := `rollout = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "20s" }`
		shop := strings.Replace(stack("shop", append(more, backedUp())...), quickStack, impatient, 1)
		run.write(s.provider() + offsite(repository) + shop)
	}
	run.file("shop/compose.yaml", strings.Replace(tasksFile, "${TAG}", "1", 1))
	configure()
	u := s.shellIn(run)
	u.types(0, "homelabops apply -auto-approve >/dev/null; homelabops history shop", "no restore point and no backup")

	u.restartsServices()
	u.restartsIntoTrouble()

	t.Log("yesterday")
	u.inside("shop-web", "mkdir /data/photos; echo one >'/data/photos/a b.jpg'; echo yesterday >/data/rows")
	yesterday := partOf(t, u.types(0, "homelabops backup shop", "back up to offsite"), `Backup (\w+) of shop is in offsite`)

	t.Log("today")
	run.file("shop/compose.yaml", strings.Replace(tasksFile, "${TAG}", "2", 1))
	updating := u.begins("homelabops apply -auto-approve")
	updating.awaits("stop the old version")
	u.types(1, "homelabops restart shop web", "has had the lock", "Try again when that run has ended")
	updating.ends(0)
	u.inside("shop-web", "rm '/data/photos/a b.jpg'; echo today >/data/rows")
	u.types(0, "homelabops backup --json | jq -r '.[].name'", "shop")

	u.types(1, "homelabops cp --backup latest 'shop/web:/data/photos/a b.jpg' .", "use --backup "+yesterday)
	listing := u.types(0, "homelabops history shop/web:/data/photos", "1 of 2")
	u.types(0, partOf(t, listing, `To download one: (.*)`)+"; cat 'a b.jpg'", "one")
	u.isRefused("homelabops history shop/web:/etc", "in no volume")
	u.isRefused("homelabops history shop monday", "It has: backup.")

	u.types(0, "homelabops history shop", "restore point before an update", "web 1", "homelabops history shop backup.")
	steps := u.types(0, "homelabops history shop backup."+yesterday)
	configure(partOf(t, steps, "`(restore_point = .*?)`"))
	if out := u.types(1, "homelabops apply -auto-approve", "Change that image too", "homelabops history shop backup."); strings.Contains(out, "destroy") {
		t.Error("a refused return offers a destroy")
	}
	run.file("shop/compose.yaml", strings.Replace(tasksFile, "image: example/service:${TAG}", partOf(t, steps, "service web `(.*?)`"), 1))
	if out := u.types(0, "homelabops apply -auto-approve"); strings.Contains(out, "Other Apps are affected") {
		t.Error("the plan takes a service of the stack for another App")
	}
	u.prints("shop-web", "cat /data/rows", "yesterday")
	u.types(0, "homelabops history shop", "has the data that you returned from")

	backingUp := u.begins("homelabops backup shop")
	backingUp.awaits("back up to offsite")
	backingUp.presses(ctrlC)
	backingUp.ends(130, "was cancelled")
	u.types(0, "homelabops backup shop")
	u.plansNothing()
}

func (u shellUser) plansNothing() { u.types(0, "homelabops plan -detailed-exitcode", "No changes") }

func (u shellUser) restartsServices() {
	single := load.StartVisitors(u.t.Context(), nil, "http://"+u.gateway()+":39761/release") // they wait while the only replica restarts
	pair := load.Start(u.t.Context(), "http://"+u.gateway()+":39762/release", 2)
	u.types(0, "homelabops restart shop", "stop shop-deaf", "was killed", "Restarted and healthy:", "shop-web")
	for name, clients := range map[string]load.Result{"web": single.Stop(), "pair": pair.Stop()} {
		u.t.Logf("%s: %d requests, %d failed, longest wait %s", name, clients.Sent, clients.Failed, clients.Slowest)
		if clients.Failed > 0 {
			u.t.Errorf("the restart of %s has failed requests: %v", name, clients.Errors)
		}
	}
	u.prints("shop-web", "cat /data/migrations /data/hooks", "ran\nstopped")

	u.types(0, "homelabops restart shop migrate --json | jq -c .restarted", `["shop-migrate"]`)
	u.prints("shop-web", "grep -c ran /data/migrations", "2")
	u.isRefused("homelabops restart shop wbe", "It has: deaf, migrate, pair, web")
	u.isRefused("homelabops switchover shop", "has no primary")
	u.plansNothing()
}

func (u shellUser) restartsIntoTrouble() {
	for _, step := range []string{"drain shop-pair", "stop shop-pair", "check its health"} {
		restarting := u.begins("homelabops restart shop pair")
		restarting.awaits(step)
		restarting.presses(ctrlC)
		restarting.ends(130, "it was cancelled")
		u.plansNothing()
	}

	u.inside("shop-web", "touch /data/broken")
	u.types(0, "until homelabops status shop | grep PROBLEM; do sleep 1; done", "the index is damaged")
	u.types(1, "homelabops restart shop web", "the index is damaged", "shop-web runs, but is not healthy")
	u.inside("shop-web", "rm /data/broken")
	u.incus("stop", "--force", "shop-web")
	u.types(0, "homelabops restart shop web")
	u.plansNothing()
}

// TestOfficialSiteRestartsUnderLoad restarts each part of the site, and moves its primary.
func TestOfficialSiteRestartsUnderLoad(t *testing.T) {
	s := newSite(t, "postgres/trixie", "haproxy/trixie")
	o := newOperator(s.scene, s.run)
	s.choose("1.0.0", sitePostgres)
	s.run.apply(s.example)

	for _, name := range []string{"web", "pg-dcs", "pg-db", "edge"} {
		clients := s.underLoad("the restart of "+name, func() { says(t, o.types("homelabops restart "+name), "Restarted and healthy") })
		if clients.Failed > 0 && name == "web" {
			t.Errorf("the restart of web has failed requests: %v", clients.Errors)
		}
	}
	s.run.settled()

	synchronous := regexp.MustCompile(`(m\d) +sync standby`)
	o.within(time.Minute, "a standby is synchronous", func() bool { return synchronous.MatchString(o.types("homelabops status pg-db")) })
	next := partOf(t, o.types("homelabops status pg-db"), synchronous.String())
	s.underLoad("a switchover", func() { says(t, o.follows("Move the primary", 0, next), "The primary is now") })
	if s.primaryNode() != next {
		t.Errorf("the primary is not on %s", next)
	}
	says(t, o.types("homelabops switchover pg-db --to "+next), "already is")
	says(t, o.types("homelabops backup"), "of pg-db is in offsite")
	says(t, o.types("homelabops history pg-db"), "backup, on request")

	refused := func(line string, texts ...string) {
		out, err := o.tries(line)
		if says(t, out, texts...); err == nil {
			t.Errorf("%s has succeeded", line)
		}
	}
	refused("homelabops switchover pg-db --to m9", "Its members are", "on m1")
	refused("homelabops switchover web", "has no primary")

	down := o.otherNode(next, "m1")
	s.do(s.PowerOff(t.Context(), down))
	s.waitUntilOffline(down)
	refused("homelabops restart pg-db", "already lacks", "Nothing was changed")
	refused("homelabops switchover pg-db --to "+down, "on an offline node")
	says(t, o.types("homelabops restart web"), "Not restarted", "is offline")

	last := o.instanceOn("pg-db", o.otherNode(next, down))
	o.types("incus stop " + last)
	refused("homelabops switchover pg-db", last+" is not ready", "Nothing was changed")
}

const actions = `
resource "homelabops_app" "store" {
  name     = "store"
  type     = "etcd"
  image    = "quay.io/coreos/etcd:v3.5.16"
  replicas = 3
  volumes  = { data = { path = "/var/lib/etcd" } }
  ` + quickStack + `
}
`

// TestCurrentTerraformInvokesActions runs the example of each action's page, over HTTPS.
func TestCurrentTerraformInvokesActions(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	run.w.Env = append(run.w.Env, s.overHTTPS()...)
	run.file("shop/compose.yaml", `services: {web: {image: "example/service:1", restart: always, volumes: [data:/data], environment: {KEY: "${KEY}"}}}
jobs: {fail: {image: "example/service:1", entrypoint: [sh, -c, "echo the key is ${KEY}; exit 3"], triggers: {manual: true}}}
volumes: {data: }`)

	config := required + offsite(serverFolder(t)) + stack("shop", backedUp(), `secrets_wo = { KEY = "canary-key" }`, "secrets_wo_version = 1") + actions
	config += `action "homelabops_run" "failing" {` + "\nconfig {\nname = \"shop\"\nservice = \"fail\"\n}\n}\n"
	for _, name := range []string{"restart", "backup", "switchover", "run"} {
		config += fromPage(t, "templates/actions/"+name+".md", "", "hcl")
	}
	config = strings.Replace(config, `"pg-db"`, `"store"`, 1)
	config += `action "homelabops_switchover" "forced" {` + "\nconfig {\nname = \"store\"\nforce = true\n}\n}\n"
	run.apply(config + `action "homelabops_restart" "typo" {` + "\nconfig { name = \"shpo\" }\n}\n")

	invoke := func(code int, action string, texts ...string) {
		out, err := run.w.Apply(t.Context(), "-invoke=action.homelabops_"+action)
		t.Log(out.Text)
		says(t, run.expect(code, out, err), texts...)
	}
	before := s.startOf("shop-web")
	invoke(0, "restart.web", "stop shop-web", "Restarted and healthy: shop-web")
	if !s.startOf("shop-web").After(before) {
		t.Error("shop-web was not restarted")
	}
	invoke(0, "backup.shop", "back up to offsite", "of shop is in offsite")
	if all := s.backups("shop"); len(all) != 1 {
		t.Errorf("want one backup, got %v", all)
	}
	s.inside("shop-web", "touch /data/lock")
	invoke(0, "run.cleanup", "unlocked")
	s.prints("shop-web", "ls /data/lock 2>/dev/null | wc -l", "0")
	invoke(1, "run.failing", "status 3", "the key is ${KEY}")
	run.installCommand()
	out := run.runs("homelabops apply -auto-approve -invoke=action.homelabops_run.cleanup")
	if strings.Contains(out, `{"`) || !strings.Contains(out, "unlocked") {
		t.Errorf("homelabops apply prints for an action:\n%s", out)
	}
	invoke(0, "switchover.db", "The primary is now store-")
	invoke(1, "switchover.forced", "only the primary of a postgres App can be forced")
	invoke(1, "restart.typo", "Restart failed", "It has:", "shop, store")
	run.settled()

	s.wrapRestic("backup", hold)
	backingUp := s.shellIn(run).begins("$TERRAFORM apply -auto-approve -invoke=action.homelabops_backup.shop")
	s.awaitHeld()
	backingUp.presses(ctrlC)
	backingUp.ends(1, "was cancelled")
}

// overHTTPS returns the variables with which the provider reaches the server without its socket.
func (s *stage) overHTTPS() []string {
	return []string{
		"HOMELABOPS_ADDRESS=" + s.Address(), "HOMELABOPS_PROJECT=" + s.project, "HOMELABOPS_CLIENT_CERTIFICATE=" + s.ClientCertificatePath(),
		"HOMELABOPS_CLIENT_KEY=" + s.ClientKeyPath(), "HOMELABOPS_SERVER_CERTIFICATE=" + s.ServerCertificatePath(),
	}
}
