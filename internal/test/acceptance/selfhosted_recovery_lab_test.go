//go:build lab

package acceptance_test

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// restoreDatabase changes Immich's database, and returns both Apps to the restore point from before the update.
func restoreDatabase(h *home) {
	sql := func(statement string) string {
		return strings.TrimSpace(h.incus("exec", "immich-db", "--", "psql", "-U", "postgres", "immich", "-Atc", statement))
	}
	sql("create table albums ()")
	h.cli.apply(strings.Replace(h.config, "  upstreams = {", "  restore_point = \"immich-g0-v2.7.5\"\n  upstreams = {", 1))
	if found := sql("select count(*) from pg_tables where tablename = 'albums'"); found != "0" {
		h.t.Errorf("the database has %s tables from after the restore point", found)
	}
	h.get(h.url() + "/api/server/ping")
}

func TestOfficialApplicationRestartsAfterACrash(t *testing.T) {
	s := newStage(t)
	h := &home{stage: s, cli: s.cli()}
	h.cli.apply(s.provider() + `
resource "homelabops_app" "vaultwarden" {
  name        = "vaultwarden"
  type        = "generic-stateful"
  image       = "vaultwarden/server:1.37.5"
  replicas    = 1
  environment = { DOMAIN = "https://vault.example.net" }
  volumes     = { data = { path = "/data" } }
  ports       = ["8000:80"]
}
`)
	h.get("http://127.0.0.1:8000/alive")
	h.sh("vaultwarden", "touch /dev/shm/old")
	// Process 1 can be killed only from outside its container.
	pid, err := strconv.Atoi(strings.TrimSpace(s.incus("list", "^vaultwarden$", "--format", "csv", "--columns", "p")))
	if err != nil || pid <= 1 {
		t.Fatalf("the instance has the process ID %d: %v", pid, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	h.get("http://127.0.0.1:8000/alive")
	if h.sh("vaultwarden", "ls /dev/shm") != "" {
		t.Error("the instance has not restarted")
	}
	h.cli.settled()
	h.cli.destroy()
}
