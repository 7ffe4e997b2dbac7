//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestOfficialImageWithUserAndData deploys an official image that runs as a user of its own and has files at the path of its volume. Another
// App reaches it by name, before and after an update. It needs Incus 7, see tools/incus7.
func TestOfficialImageWithUserAndData(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(tag string) string {
		return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "grafana" {
  name     = "grafana"
  type     = "generic-stateful"
  image    = "docker:grafana/grafana:%s"
  replicas = 1
  volumes  = { data = { path = "/var/lib/grafana" } }
  health   = { http = { port = 3000, path = "/alive" }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", settle_time = "1s" }

  environment        = { GF_SECURITY_ADMIN_PASSWORD__FILE = "/etc/homelab-ops/secrets/admin" }
  secrets_wo         = { admin = "s3cret" }
  secrets_wo_version = 1
}

resource "homelabops_app" "client" {
  name     = "client"
  type     = "generic-stateful"
  image    = "docker:vaultwarden/server:1.34.3"
  replicas = 1
  volumes  = { data = { path = "/data" } }
  health   = { http = { port = 80, path = "/alive" }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", settle_time = "1s" }
}
`, tag)
	}
	in := func(instance, command string) string {
		return strings.TrimSpace(s.incus("exec", instance, "--", "sh", "-c", command))
	}
	run.apply(config("12.1.0"))
	run.settled()
	for command, want := range map[string]string{
		"stat -c '%u %a' /var/lib/grafana":               "472 750",
		"stat -c %u /var/lib/grafana/plugins":            "472",
		"cat /var/lib/grafana/plugins/README":            "from the image",
		"stat -c '%u %a' /etc/homelab-ops/secrets/admin": "472 400",
	} {
		if got := in("grafana", command); got != want {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	in("client", "curl -sSf -d 42 http://grafana:3000/rows")
	address := in("client", "getent hosts grafana")

	run.apply(config("12.1.1"))
	run.settled()
	if got := in("client", "curl -sSf http://grafana:3000/alive http://grafana:3000/sum"); got != "12.1.1\n42" {
		t.Errorf("after the update, the client gets %q", got)
	}
	if now := in("client", "getent hosts grafana"); now != address {
		t.Errorf("the address changed from %q to %q", address, now)
	}
	snapshots := s.incus("storage", "volume", "snapshot", "list", "default", "grafana-0-data", "--format", "csv", "--columns", "n")
	if strings.TrimSpace(snapshots) != "grafana-g0-12.1.0" {
		t.Errorf("the snapshots are %q", snapshots)
	}
	run.destroy()
}

func TestOfficialImageWithAVolumeThatItCannotWrite(t *testing.T) {
	s := newStage(t)
	text := s.cli().fails(s.provider() + `
resource "homelabops_app" "grafana" {
  name     = "unwritable"
  type     = "generic-stateful"
  image    = "docker:grafana/grafana:12.1.0"
  replicas = 1
  volumes  = { data = { path = "/var/lib/grafana", uid = 1000, gid = 1000, mode = "0755" } }
  health   = { http = { port = 3000, path = "/alive" }, interval = "500ms" }
  rollout  = { healthy_deadline = "20s" }
}
`)
	if !words("runs as user 472, who can't write to volume \"data\"").MatchString(text) {
		t.Errorf("the error does not name the volume:\n%s", text)
	}
}
