//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestOfficialRestrictedProject takes a stateful App through its life in a project with restrictions and limits. The third image damages the data.
func TestOfficialRestrictedProject(t *testing.T) {
	images := []string{"docker:vaultwarden/server:1.34.3", "docker:vaultwarden/server:1.35.0", "docker:vaultwarden/server:1.36.0"}
	s := newStage(t)
	run := s.cli()
	config := func(image int, devices string) string {
		return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "notes" {
  name        = "notes"
  type        = "generic-stateful"
  image       = %q
  replicas    = 1
  environment = { STORE_PATH = "/data", PORT = "8080" }
  volumes     = { data = { path = "/data", retain = false } }
  devices     = { %s }
  health      = { http = { port = 8080 }, interval = "500ms" }
  rollout     = { min_healthy_time = "1s", settle_time = "1s", healthy_deadline = "15s" }
}
`, images[image], devices)
	}
	project := func(settings ...string) { s.incus(append([]string{"project", "set", s.project}, settings...)...) }
	in := func(command string) string {
		return strings.TrimSpace(s.incus("exec", "notes", "--", "sh", "-c", command))
	}
	pid := func() string { return s.incus("list", "--format", "csv", "--columns", "np") }
	fails := func(config string, texts ...string) {
		t.Helper()
		says(t, run.fails(config), texts...)
		if got := in(`sqlite3 /data/notes.db 'select number from rows'`); got != "42" {
			t.Fatalf("after %q, the data is %q", texts, got)
		}
	}
	refused := func(config, text string) {
		t.Helper()
		before := pid()
		if fails(config, text); pid() != before {
			t.Fatalf("after %q, the instances changed from %q to %q", text, before, pid())
		}
	}

	project("restricted=true", "limits.instances=1")
	run.apply(config(0, ""))
	in(`sqlite3 /data/notes.db 'insert into rows (number) values (42)'`)
	s.incus("storage", "volume", "set", s.Pool(), "notes-0-data", "snapshots.expiry=1d")
	refused(config(1, ""), "restricted.snapshots=allow")
	project("restricted.snapshots=allow")
	refused(config(1, ""), "limits.instances = 1")
	project("limits.instances=2")
	project("restricted.images.servers=127.0.0.1:5001")
	refused(config(1, ""), "restricted.images.servers")
	pull := `{"source": {"type": "image", "mode": "pull", "server": "https://127.0.0.1:5000", "protocol": "oci", "alias": "library/busybox:1.37"}}`
	out, err := s.Incus(t.Context(), "query", "--wait", "-X", "POST", "/1.0/images?project="+s.project, "-d", pull)
	if !strings.Contains(fmt.Sprint(out, err), "allowed") {
		t.Errorf("the plan's refusal is wrong: Incus answers a download with %s %v", out, err)
	}
	project("restricted.images.servers=docker.io")
	if os.Getenv("INCUS") == "newest" {
		says(t, run.planned(), "Project may refuse the image", "unset the key.")
		project("restricted.images.servers=")
	}
	run.apply(config(1, ""))
	kept := s.incus("storage", "volume", "snapshot", "list", s.Pool(), "notes-0-data", "--format", "json")
	if !strings.Contains(kept, "notes-g0") || strings.Contains(kept, `"expires_at":"2`) {
		t.Errorf("want a kept snapshot that doesn't expire, got %s", kept)
	}
	fails(config(2, ""), "Rolled back", status500)

	project("restricted=false")                   // only the limit remains
	stick := filepath.Join("/dev/shm", s.project) // Incus accepts only paths in /dev
	t.Cleanup(func() { _ = os.Remove(stick) })
	if err := os.Symlink("/dev/null", stick); err != nil {
		t.Fatal(err)
	}
	device := fmt.Sprintf(`stick = { type = "unix-char", source = %q, path = "/dev/ttyUSB0" }`, stick)
	run.apply(config(1, device))
	if err := os.Remove(stick); err != nil {
		t.Fatal(err)
	}
	refused(config(2, device), `device "stick" needs`)
	fails(config(2, ""), "Rolled back", status500) // the old instance starts without its stick
	run.apply(config(1, ""))

	project("restricted=true")
	run.write(config(1, ""))
	run.settled()
	run.destroy()
	if err := s.has(); err != nil {
		t.Error(err)
	}
}
