//go:build lab

package acceptance_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// keeps is a project with each kind of data. Its port is published at the address LISTEN.
const keeps = `services:
  web:
    image: example/service:${TAG:-1}
    restart: always
    ports: ["${LISTEN}:80:8080"]
    environment: {MODE: "${MODE:-a}", STANDIN_DATA: /data /outside}
    volumes: [data:/data, ./config:/config, ./accounts.db:/accounts.db]
volumes: {data: {name: precious}}
`

// keeper is a stack of the project keeps.
type keeper struct {
	*stage
	run     *cli
	address string
}

func newKeeper(t *testing.T, address string) *keeper {
	t.Helper()
	k := &keeper{stage: newStage(t), address: address}
	k.run = k.cli()
	k.edit()
	for name, content := range map[string]string{"config/settings": "red\n", "config/app.db": "", "config/ours": "", "accounts.db": ""} {
		k.run.file("shop/"+name, content)
	}
	return k
}

func (k *keeper) edit(pairs ...string) {
	k.run.file("shop/compose.yaml", strings.NewReplacer(pairs...).Replace(keeps))
}

func (k *keeper) remove(name string) {
	k.t.Helper()
	if err := os.Remove(filepath.Join(k.run.w.Dir, "shop", name)); err != nil {
		k.t.Fatal(err)
	}
}

func (k *keeper) config(variables string, more ...string) string {
	return k.provider() + stack("shop", append(more, `variables = { LISTEN = "`+k.address+`", `+variables+` }`)...)
}

func (k *keeper) hasSnapshots(want string) {
	k.t.Helper()
	list := k.incus("storage", "volume", "snapshot", "list", k.Pool(), "shop-data", "--format", "csv", "--columns", "n")
	if got := strings.Join(strings.Fields(list), " "); got != want {
		k.t.Errorf("the snapshots are %q, want %q", got, want)
	}
}

func TestOfficialStackKeepsTheFilesOfItsServices(t *testing.T) {
	k := newKeeper(t, "127.0.0.41")
	k.edit("volumes: {", `  reader: {image: example/service:1, restart: always, user: "7", depends_on: [web], volumes: [./accounts.db:/link/accounts.db:ro]}
volumes: {`)
	k.run.apply(k.config(""))
	k.prints("shop-web", "stat -c %u /accounts.db", "0")
	k.inside("shop-web", "echo key >>/config/settings; echo months >/config/app.db; echo row >/accounts.db")
	k.prints("shop-reader", "cat /link/accounts.db", "row")

	k.run.file("shop/config/settings", "green\n")
	k.remove("config/app.db")
	out, err := k.run.w.Plan(t.Context())
	says(t, k.run.expect(2, out, err), "both you and a service have changed /config/settings")
	k.run.apply("")
	k.prints("shop-web", "cat /config/settings /config/settings.homelab-ops-old /accounts.db", "green\nred\nkey\nrow")
	k.hasSnapshots("shop-g0")

	k.run.file("shop/config/app.db", "")
	says(t, k.run.applies(k.config("")), "a successful update deletes shop-g0")
	k.prints("shop-web", "cat /config/app.db; echo later >>/accounts.db", "months")
	k.run.settled()

	k.edit("./config:/config", "./config:/config:ro")
	k.remove("config/app.db")
	k.remove("config/ours")
	says(t, k.run.applies(k.config("", `restore_point = "shop-g1"`)), "Data will be restored")
	k.prints("shop-web", "ls /config; cat /config/app.db /accounts.db", "app.db\nsettings\nsettings.homelab-ops-old\nmonths\nrow")
}

func (s *stage) exec(ctx context.Context, instance, command string) error {
	_, err := s.Incus(ctx, "exec", "--project", s.project, instance, "--", "sh", "-c", command)
	return err
}

func TestOfficialStackKeepsItsVolumes(t *testing.T) {
	k := newKeeper(t, "127.0.0.44")
	k.incus("storage", "volume", "create", k.Pool(), "outside")
	external := []string{"data:/data,", "data:/data, outside:/outside,", "{data: ", "{outside: {external: true}, data: "}
	k.edit(external...)
	k.run.apply(k.config(""))
	k.inside("shop-web", "echo row | tee /data/rows /cache/rows >/outside/rows")

	// Release 3 migrates both volumes, prints its secrets and exits.
	k.run.file("shop/.env", "DB_PASSWORD=canary1\n")
	k.run.file("shop/token", "canary2\n")
	k.edit(append(external, "precious}}", "precious}}\nsecrets: {token: {file: token}}", "    restart: always\n", `    restart: always
    secrets: [token]
    entrypoint: [sh, -c, 'echo migrated | tee /data/rows >/outside/rows; echo settings ${DB_PASSWORD} $$(cat /run/secrets/token); exit 1']
`)...)
	out := k.run.fails(k.config(""))
	says(t, out, "settings ${DB_PASSWORD} ${token}")
	says(t, out, "The rollback has not restored outside")
	k.prints("shop-web", "cat /data/rows /outside/rows", "row\nmigrated")

	k.edit(external...)
	k.run.apply(k.config(`MODE = "b"`))
	export := exec.CommandContext(t.Context(), "../../../examples/backup/backup.sh", "-r", "shop-g0", filepath.Join(t.TempDir(), "export"), "shop-web")
	export.Env = append(os.Environ(), "INCUS_DIR="+k.Server().Dir, "INCUS_CONF="+k.Server().CLI, "INCUS_PROJECT="+k.project)
	said, err := export.CombinedOutput()
	if says(t, string(said), "volume outside is not part of shop-g0"); err != nil {
		t.Fatalf("%v:\n%s", err, said)
	}
	says(t, string(said), "/shop-file-accounts-db")

	k.edit("data:/data,", "files:/data, new:/cache,", "{data: ", "{new: , files: ")
	says(t, k.run.fails(k.config("")), "/cache would be empty")
	k.edit("data:/data,", "files:/data, new:/cache,", "{data: ", "{new: {name: shop_web-cache}, files: ")
	k.run.apply(k.config(""))
	k.prints("shop-web", "cat /data/rows /cache/rows", "row\nrow")
	k.run.settled()
}

func TestOfficialJobIsCompletedOnlyIfItHasRun(t *testing.T) {
	k := newKeeper(t, "127.0.0.45")
	job := func(mount string) {
		k.edit("volumes: {", `    depends_on: {job: {condition: service_completed_successfully}}
  job: {image: example/service:3, environment: {STANDIN_ENDS: 0, STANDIN_DATA: /link}, volumes: [`+mount+"]}\nvolumes: {")
	}
	job("/etc:/etc/passwd:ro") // LXC can't mount a folder on a file
	says(t, k.run.fails(k.config("")), "ended on a failed start")
	job("data:/link")
	k.run.apply(k.config(""))
	k.prints("shop-web", "cat /data/rows", "migrated")
	k.run.settled()
}

func TestOfficialFailedCreationLeavesAnExistingVolumeUsable(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	s.incus("storage", "volume", "create", s.Pool(), "mine")
	run.file("rows", "row")
	s.incus("storage", "volume", "file", "push", filepath.Join(run.w.Dir, "rows"), s.Pool(), "mine/rows", "--mode", "0600", "--uid", "0", "--gid", "0")
	config := func(tag string) string {
		return s.provider() + `resource "homelabops_app" "it" {
  name        = "it"
  type        = "generic-stateful"
  image       = "example/service:` + tag + `"
  replicas    = 1
  environment = { STANDIN_DATA = "/data", STANDIN_FAILS = "1" }
  volumes     = { data = { path = "/data", existing = "mine" } }
  ` + quickStack + "\n}\n"
	}
	says(t, run.fails(config("3")), "the migration failed")
	run.apply(config("1"))
	s.prints("it", "cat /data/rows; stat -c ' %u' /data/rows; chown 1000 /data/rows && echo ours", "row 0\nours")
}
