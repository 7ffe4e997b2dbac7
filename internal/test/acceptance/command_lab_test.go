//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

const choresFile = `services:
  db: {image: "example/service:1", healthcheck: {test: pidof httpd, interval: 1s}, volumes: ["${FOLDER}:/media"]}
  web:
    image: probe
    restart: always
    user: app
    ports: ["39741:8080"]
    volumes: [data:/owned]
    healthcheck: {test: test ! -e /tmp/broken, interval: 1s, retries: 1}
    environment: {FIRST: "echo release ${RELEASE}, start $$(starts)", STOP: "echo last words after $$SIGNAL"}
volumes: {data: }
`

const choresApp = `resource "homelabops_app" "front" {
  name     = "front"
  type     = "generic-stateless"
  image    = "example/service:2"
  replicas = 2
  health   = { tcp = { port = 8080 } }
  ` + quickStack + "\n}\n"

// TestOfficialChores runs each command of homelabops in a terminal, on a server of its own.
func TestOfficialChores(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	backups, media := serverFolder(t), serverFolder(t)
	release := func(n int, more ...string) {
		more = append(more, fmt.Sprintf("variables = { RELEASE = %d, FOLDER = %q }", n, media), backedUp(fmt.Sprintf("folders = [%q]", media)),
			`volumes = { data = { import_from = "data.tar" } }`)
		run.write(s.provider() + offsite(backups) + choresApp + stack("shop", more...))
	}
	run.file("shop/compose.yaml", choresFile)
	release(1)
	u := s.shellIn(run)
	u.types(0, "mkdir -p tree/sub; echo one >'tree/sub/a [b]'; ln -s sub tree/link; head -c 3M /dev/urandom >tree/big; echo notes >notes; "+
		"tar -cf data.tar --owner 1000 --group 1000 -C tree/sub .; echo film >"+media+"/film")

	u.types(0, "homelabops plan", "shop create db, web", "3 to create")
	u.types(1, "homelabops apply </dev/null", "there is no answer")
	applying := u.begins("homelabops apply")
	applying.awaits("Enter a value")
	applying.presses(ctrlC)
	applying.ends(130, "Interrupted")

	applying = u.begins("homelabops apply")
	applying.awaits("Enter a value")
	applying.presses("yes\n")
	applying.ends(0, "pull", "import data.tar", "shop-web: check its health", "shop: created after", "Apply complete")

	following := u.begins("homelabops logs -f shop")
	u.execs()
	u.copies()
	u.copiesFromBackup()
	u.looks()
	u.worksOverHTTPS()

	_ = s.exec(t.Context(), "shop-web", "kill -USR1 1") // the command may die with the container
	following.awaits("web | release 1, start 2")
	release(2)
	applying = u.begins("homelabops apply -auto-approve")
	applying.awaits("shop-web: stop the old version")
	u.isRefused("homelabops cp notes shop/web:/owned/", "an apply is changing shop")
	applying.presses(ctrlC)
	applying.ends(1, "Waiting for")
	u.types(0, "homelabops nightly", "homelabops_stack.shop: Updated")
	following.awaits("web | release 2, start 1")

	release(2, fmt.Sprintf("restore_point = %q", "backup."+s.backups("shop")[0].ID))
	u.types(0, "homelabops apply -auto-approve", "Data will be restored", "restore the data from restore point")
	u.copiesWhileStopped()
	u.types(0, "homelabops df", "/shop-data shop 3.0 MiB", "shop-web.log", "restore point")

	u.types(0, "$TERRAFORM destroy -auto-approve | tail -n 60", "`homelabops df`")
	following.presses(ctrlC)
	out := following.ends(130, "db | ---", "web | last words after USR1", "Interrupted.")
	if strings.Count(out, "release 1, start 1") != 1 || !strings.Contains(following.raw(), "\x1b[") {
		t.Error("the log repeats a line, or has no colour")
	}
	u.cleansUp()
}

func (u shellUser) execs() {
	u.types(0, "homelabops exec -u other -w /srv -e A=b shop web -- sh -c 'echo $(id -u) $PWD $A'", "1001 /srv b")
	u.types(0, "homelabops exec front --index 1 -- hostname", "front-1")
	u.types(0, "homelabops exec -it shop web id -u", "1000")
	u.types(0, "homelabops exec shop web -- sh -c 'cat; sleep 1' <tree/big | cmp - tree/big")
	u.types(127, "homelabops exec shop web -- missing", "not found")
	u.types(126, "homelabops exec -T shop web -- sh -c 'exit 126'")
	u.types(141, "homelabops exec shop web -- yes | head -n 1", "the output was closed")
	u.isRefused("homelabops exec shop -- id", "name a service of shop. It has: db, web")

	inside := u.begins("before=$(stty -g); homelabops exec shop web -- sh || echo status $?; [ $before = $(stty -g) ]")
	inside.awaits("$")
	inside.presses(`stty size; until [ "$(stty size)" = "30 90" ]; do sleep 0.1; done; sh -c 'echo $((600+66)); exec sleep 1d'` + "\n")
	inside.awaits("40 200")
	inside.resize(30, 90)
	inside.awaits("666")
	inside.presses(ctrlC)
	inside.awaits("^C")
	inside.presses("exit 7\n")
	inside.ends(0, "status 7")
}

func (u shellUser) copies() {
	u.types(0, "for _ in 1 2; do homelabops cp tree shop/web:/owned/; done; homelabops cp shop/web:/owned/tree back; diff -r tree back")
	u.types(0, "homelabops cp notes shop/web:/owned; homelabops cp notes front:/cache/")
	u.prints("shop-web", "stat -c %u:%g /owned/notes /owned/tree/sub /owned/tree/big | uniq", "1000:1000")
	u.isRefused("homelabops cp notes shop/web:/missing/", "there is no folder /missing/")
	u.isRefused("homelabops cp shop/web:/missing .", "could not read /missing")

	copying := u.begins("truncate -s 3G huge; exec homelabops cp huge shop/web:/owned/notes")
	u.prints("shop-web", "until [ -s /owned/.*.partial ]; do sleep 0.05; done; echo begun", "begun")
	copying.presses(ctrlC)
	copying.ends(130, "Interrupted.")
	u.prints("shop-web", "ls -A /owned | grep partial; cat /owned/notes", "notes")
}

func (u shellUser) copiesFromBackup() {
	const fetch = "homelabops cp --backup latest "
	u.isRefused(fetch+"shop/web:/owned/notes .", "shop has no backup yet")
	u.inside("shop-web", "chown 1001:2000 /owned/notes /owned/tree/big; chmod 2775 /owned/tree/sub")
	u.backUp()
	u.inside("shop-web", "rm -r /owned/notes /owned/tree")

	u.types(0, fetch+"'shop/web:/owned/tree/sub/a [b]' .; "+fetch+"shop/db:/media/film .; cat 'a [b]' film", "one film")
	u.types(0, fetch+"shop/web:/owned/notes shop/web:/owned/; "+fetch+"shop/web:/owned/tree shop/web:/owned/")
	u.prints("shop-web", "stat -c %u:%g /owned/notes /owned/tree/big | uniq; cat /owned/tree/link/*", "1001:2000\none")
	u.prints("shop-web", "stat -c %a /owned/tree/sub", "2775")
	u.types(1, fetch+"shop/web:/owned/missing .", "does not exist")
}

func (u shellUser) copiesWhileStopped() {
	u.inside("shop-web", "ln -s /owned/tree /short")
	u.incus("stop", "--force", "shop-web", "shop-db")
	u.types(0, "homelabops status", "PROBLEM: shop-web is stopped.")
	u.types(0, "homelabops logs --tail 5 shop web", "release 2")
	u.isRefused("homelabops exec shop web -- id", "shop-web is stopped")
	u.isRefused("homelabops cp notes shop/db:/media/", "on the server")
	u.types(0, "homelabops cp notes shop/web:/short/; homelabops cp film shop/web:/owned/notes; homelabops cp shop/web:/short/big .; cmp big tree/big")

	u.incus("start", "shop-web")
	u.prints("shop-web", "echo $(stat -c %u:%g /owned/tree/notes /owned/notes) $(cat /owned/notes)", "1000:1000 1001:2000 film")
}

func (u shellUser) looks() {
	u.types(0, "homelabops status", "shop db shop-db 1 healthy", "39741:8080 20", "front - front-1")
	u.types(0, "homelabops status shop --json | jq -c '[.instances[].service, .problems]'", `["db","web",[]]`)
	u.types(0, "homelabops outdated", "example/service:1 3 major", "example/service:2 3 major")
	u.types(0, "homelabops __complete logs shop ''", "db web")
	u.types(0, "homelabops logs shop | cat -v", "web | release 1")
	u.isRefused("homelabops logs shop wbe", `shop has no service "wbe". It has: db, web`)

	u.inside("shop-web", "touch /tmp/broken")
	u.types(0, "until homelabops status | grep PROBLEM; do sleep 1; done", "shop-web is unhealthy")
	advice := regexp.MustCompile("homelabops\\s+logs[^`]*").FindString(u.cli.planned())
	u.types(0, strings.Join(strings.Fields(advice), " "), "web | launcher: unhealthy")
	u.inside("shop-web", "rm /tmp/broken")
}

func (u shellUser) worksOverHTTPS() {
	remote := fmt.Sprintf("mkdir -p laptop; cd laptop; export HOMELABOPS_ADDRESS=%s HOMELABOPS_PROJECT=%s "+
		"HOMELABOPS_CLIENT_CERTIFICATE=%s HOMELABOPS_CLIENT_KEY=%s HOMELABOPS_SERVER_CERTIFICATE=%s; homelabops ",
		u.Address(), u.project, u.ClientCertificatePath(), u.ClientKeyPath(), u.ServerCertificatePath())
	for line, want := range map[string]string{
		"status": "shop-web", "logs shop web": "release 1", "exec shop web -- tty": "/dev/pts/", "df": "shop-data", "outdated": "major",
		"cp ../film shop/web:/tmp; homelabops cp shop/web:/tmp/film .; cat film": "film",
	} {
		u.types(0, remote+line, want)
	}
}

func (u shellUser) cleansUp() {
	u.types(0, "homelabops df", "left over", "incus profile delete")
	u.types(0, "homelabops df | grep '^  incus' >commands; . ./commands")
	u.types(0, "homelabops df --json | jq -c '[.[].kind] | unique'", `["pool"]`)
	if projects := u.onServer("project", "list"); strings.Contains(projects, lease.DefaultProject) {
		u.t.Errorf("the project of the locks is left:\n%s", projects)
	}

	if err := u.Freeze(); err != nil {
		u.t.Fatal(err)
	}
	u.isRefused("homelabops status", "no answer within 15s")
	if err := u.Thaw(); err != nil {
		u.t.Fatal(err)
	}
	u.isRefused("cd laptop; HOMELABOPS_ADDRESS=unix://$PWD/none homelabops status", "could not use Incus at")
}
