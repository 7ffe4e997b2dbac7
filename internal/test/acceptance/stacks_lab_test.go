//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

const quickStack = `rollout = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "3m" }`

// stack returns a stack with the file NAME/compose.yaml.
func stack(name string, more ...string) string {
	return fmt.Sprintf("resource \"homelabops_stack\" %[1]q {\n  name = %[1]q\n  files = [\"%[1]s/compose.yaml\"]\n  %s\n  %s\n}\n",
		name, quickStack, strings.Join(more, "\n  "))
}

func (c *cli) file(name, content string) {
	c.t.Helper()
	if err := os.MkdirAll(filepath.Dir(filepath.Join(c.w.Dir, name)), 0o755); err != nil {
		c.t.Fatal(err)
	}
	if err := c.w.Write(name, content); err != nil {
		c.t.Fatal(err)
	}
}

// prints fails unless a command in an instance has this output.
func (s *stage) prints(instance, command, want string) {
	s.t.Helper()
	var (
		got string
		err error
	)
	for try := 0; try < 3 && (got == "" || err != nil); try++ { // on a busy machine, `incus exec` 7.0.2 may lose the output or never end
		ctx, stop := context.WithTimeout(s.t.Context(), time.Minute)
		got, err = s.Incus(ctx, "exec", "--project", s.project, instance, "--", "sh", "-c", command)
		stop()
	}
	if got = strings.TrimSpace(got); got != want || err != nil {
		s.t.Errorf("%s in %s prints %q, want %q (%v)", command, instance, got, want, err)
	}
}

// fetch returns a command that prints a page, or "closed".
func fetch(url string) string {
	return "timeout 20 wget -q -O - http://" + url + " 2>/dev/null || echo closed"
}

func (s *stage) addressOf(instance string) string {
	s.t.Helper()
	return strings.Fields(s.incus("list", "^"+instance+"$", "--format", "csv", "--columns", "4"))[0]
}

// standIns uses the image example/service; see internal/test/lab/image/service.go.
const standIns = `x-service: &service
  image: example/service:${TAG:-1}
  restart: always
services:
  db_main:
    image: example/service:1
    restart: always
    hostname: db.shop.example
    networks: {default: {aliases: [db]}}
    volumes: [db:/data]
  migrate:
    image: example/service:${TAG:-1}
    command: migrate
    environment: {STANDIN_ENDS: "${STATUS:-0}", STANDIN_DATA: /data}
    volumes: [db:/data]
    depends_on: [db_main]
  cron:
    <<: *service
    command: cron
    user: "1000:1000"
    environment: {STANDIN_PORTS: "", STANDIN_DATA: /media}
    volumes: [media:/media, ./motd.txt:/etc/motd]
    read_only: true
    tmpfs: /var/run/cron
    sysctls: [net.ipv4.ip_forward=1]
    ulimits: {nofile: 1000}
  web:
    <<: *service
    ports: ["${LISTEN}:80:8080"]
    environment:
      STANDIN_PORTS: 8080 8081
      STANDIN_FAILS: 1
      PASSWORD: ${PASSWORD:-none}
      LINES: "a 'b\n\"c"
    secrets: [token]
    volumes: [media:/media, ./config:/config, ./motd.txt:/etc/motd:ro, ./sites:/sites:ro]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {db: , media: }
secrets: {token: {environment: PASSWORD}}
`

func TestOfficialStack(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	const secret = `a "b' $c`
	config := func(variables string) string {
		return s.provider() + stack("shop", `variables = { LISTEN = "127.0.0.39", `+variables+` }`,
			fmt.Sprintf("secrets_wo = { PASSWORD = %q }", secret), "secrets_wo_version = 1")
	}
	for name, content := range map[string]string{"compose.yaml": standIns, "motd.txt": "hello", "config/a.ini": "a", "config/b/b.ini": "b", "sites/old": "1"} {
		run.file("shop/"+name, content)
	}
	run.apply(config(""))
	run.settled()
	for _, name := range []string{"db_main", "db", "db.shop.example"} {
		s.prints("shop-web", fetch(name+":8080/name"), "shop-db-main")
	}
	s.prints("shop-db-main", "hostname", "db.shop.example")
	s.prints("shop-web", `cat /etc/motd /config/b/b.ini /run/secrets/token; echo "$PASSWORD"`, "hellob"+secret+secret)
	s.prints("shop-web", `tr '\0\n' '\n|' </proc/1/environ | grep ^LINES=`, `LINES=a 'b|"c`)
	s.prints("shop-cron", `cat /proc/sys/net/ipv4/ip_forward; awk '/open files/ {print $4}' /proc/1/limits`, "1\n1000")
	s.prints("shop-cron", `tr '\0' '\n' </proc/1/environ | grep ^HOME=; stat -c %u /etc/motd`, "HOME=/\n1000")
	s.prints("shop-cron", `touch /new 2>&1 | grep -o Read-only; touch /var/run/cron/new && echo tmpfs`, "Read-only\ntmpfs")
	s.inside("shop-db-main", "echo row >/data/rows; echo row >/cache/rows")
	s.inside("shop-web", "echo row >/media/rows; chmod 666 /media/rows; echo row >/cache/rows; echo changed >/config/a.ini; echo own >/config/own")
	intact := func(release string) {
		t.Helper()
		answers(t, nil, "http://127.0.0.39/release", release)
		s.prints("shop-db-main", "cat /data/rows /cache/rows", "row\nrow")
		s.prints("shop-cron", "cat /media/rows; "+fetch("web:8080/release"), "row\n"+release)
		s.prints("shop-web", "cat /cache/rows /config/a.ini /config/own /config/b/b.ini", "row\nchanged\nown\nedited")
	}

	run.file("shop/config/b/b.ini", "edited")
	if err := os.Rename(filepath.Join(run.w.Dir, "shop/sites/old"), filepath.Join(run.w.Dir, "shop/sites/new")); err != nil {
		t.Fatal(err)
	}
	run.plans(config(`TAG = "2"`), "recreate")
	run.apply("")
	intact("2")
	s.prints("shop-web", "ls /sites", "new")
	run.file("shop/config/b/b.ini", "edited again")
	for variables, cause := range map[string]string{`TAG = "3"`: "the migration failed", `TAG = "3", STATUS = "7"`: "ended on error (7)"} {
		if out := run.fails(config(variables)); !words("Error: Rolled back").MatchString(out) || !words(cause).MatchString(out) {
			t.Errorf("want a rollback because of %q:\n%s", cause, out)
		}
		intact("2")
	}
	run.file("shop/config/b/b.ini", "edited")
	run.write(config(`TAG = "2"`))
	run.settled()

	run.destroy()
	run.apply("")
	intact("2")
	run.destroy()
	own := network.Network{Project: s.project, Owner: "shop"}.ForBridge(network.Bridge{Generation: 1}).Name() // the lists also have those of other tests
	if networks := s.incus("network", "list", "--format", "csv") + s.incus("network", "acl", "list", "--format", "csv"); strings.Contains(networks, own) {
		t.Errorf("left: %s", networks)
	}
}

func TestOfficialStacksAreIsolated(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	for n, name := range []string{"one", "two"} {
		run.file(name+"/compose.yaml", fmt.Sprintf(`services:
  db: {image: "example/service:1", restart: always}
  web: {image: "example/service:1", restart: always, ports: ["3900%d:8080"], environment: {STANDIN_PORTS: 8080 8081}}
`, n))
	}
	config := func(upstreams string) string {
		return s.provider() + stack("one") + stack("two") + `resource "homelabops_app" "client" {
  name = "client"
  type = "generic-stateless"
  image = "example/service:1"
  replicas = 1
  rollout = { min_healthy_time = "1s", settle_time = "1s" }
  upstreams = {` + upstreams + "}\n}\n"
	}
	run.apply(config(`db = { app = homelabops_stack.one.services["db"].id }`))
	run.settled()
	server := strings.Fields(s.shows("one-web", "ip route show default"))[2]
	for _, c := range [][3]string{
		{"one-web", "db:8080", "one-db"}, {"two-web", "db:8080", "two-db"},
		{"one-web", s.addressOf("two-db") + ":8080", "closed"}, {"two-web", s.addressOf("one-db") + ":8080", "closed"},
		{"one-web", server + ":39001", "two-web"}, {"one-web", s.addressOf("two-web") + ":8081", "closed"},
		{"client-g0", s.addressOf("one-db") + ":8080", "one-db"}, {"client-g0", s.addressOf("two-db") + ":8080", "closed"},
	} {
		s.prints(c[0], fetch(c[1]+"/name"), c[2])
	}
	run.apply(config(""))
	s.prints("client-g0", fetch(s.addressOf("one-db")+":8080/name"), "closed")
	run.settled()
	run.destroy()
}

// TestOfficialStackMiniflux runs the real Miniflux and PostgreSQL, from the example or from $COMPOSE_DIR/miniflux.
func TestOfficialStackMiniflux(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	s.copyProject(run, "miniflux")
	s.listen = "127.0.0.39:8039"
	config := func(version, more string) string {
		run.file("miniflux/ours.yaml", `configs: {hba: {content: "local all all trust\nhost all all all scram-sha-256\n"}}
services:
  db:
    image: postgres:17.6
    environment: {POSTGRES_USER: miniflux, POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba] # what the official image sets, and the lab's doesn't
    configs: [hba]
  miniflux:
    image: miniflux/miniflux:`+version+`
    ports: !override ["`+s.listen+`:8080"]
    environment: {ADMIN_PASSWORD: password, DATABASE_URL: "postgres://miniflux:secret@db/miniflux?sslmode=disable"}
`+more)
		return s.provider() + strings.Replace(stack("miniflux"), `.yaml"]`, `.yaml", "miniflux/ours.yaml"]`, 1)
	}
	rows := func(want int) {
		t.Helper()
		if !s.addCategory(fmt.Sprint("row ", want)) {
			t.Error("Miniflux doesn't accept a row")
		}
		s.prints("miniflux-db", `psql -U miniflux -Atc "select count(*) from categories where title like 'row %'"`, fmt.Sprint(want))
	}
	run.apply(config("2.3.5", ""))
	run.settled()
	rows(1)
	run.apply(config("2.3.6", ""))
	rows(2)
	out := run.fails(config("2.3.6", `    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: postgres:17.6
    entrypoint: [psql, "postgres://miniflux:secret@db/miniflux", -c, "delete from categories; alter table schema_version rename version to v"]
`))
	outputHas(t, out, "Error: Rolled back", "Last output of miniflux-miniflux", `relation "schema_version" already exists`)
	rows(3)
	run.write(config("2.3.6", ""))
	run.settled()
	run.destroy()
}

func TestOfficialStackIsRepairedImportedAndReturns(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", strings.Replace(twoServices, "39080", "39070", 1))
	config := func(tag int, more ...string) string {
		return s.provider() + stack("shop", append(more, fmt.Sprintf("variables = { TAG = %d }", tag))...)
	}
	has := func(want string) {
		t.Helper()
		run.settled()
		s.prints("shop-web", "cat /db/rows; echo $RELEASE; "+fetch("db:8080/name"), want+"\nshop-db")
	}
	terraform := func(arguments ...string) {
		t.Helper()
		out, err := run.w.Run(t.Context(), arguments...)
		run.expect(0, out, err)
	}
	run.apply(config(1))
	s.inside("shop-web", "echo a >/db/rows")
	run.apply(config(2))
	s.inside("shop-web", "echo b >>/db/rows")

	s.incus("delete", "--force", "shop-db")
	s.incus("network", "unset", network.Network{Project: s.project, Owner: "shop"}.ForBridge(network.Bridge{Generation: 1}).Name(), "raw.dnsmasq")
	run.apply("")
	has("a\nb\n2")

	terraform("state", "rm", "homelabops_stack.shop")
	terraform("import", "homelabops_stack.shop", "shop")
	has("a\nb\n2")
	run.apply(config(2, "follow_tags = true")) // a stack that was just imported only records restore_point
	run.apply(config(1, `restore_point = "shop-g0"`))
	has("a\n1")
	run.destroy()
}
