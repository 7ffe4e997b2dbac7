//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestOfficialImageConfiguration checks that the configuration from the registry belongs to the image that an instance gets.
func TestOfficialImageConfiguration(t *testing.T) {
	const digestTag, unread = "user.homelab-ops.digest", "Image configuration not available"
	s := newStage(t)
	run := s.cli()
	// The server reaches the registry "private" with plain HTTP, and the provider doesn't.
	remotes := s.privateRegistry("lab")
	apply := func(config string, code int) string {
		t.Helper()
		run.write(remotes + config)
		out, err := run.w.Apply(t.Context())
		return run.expect(code, out, err)
	}
	web := func(image string, replicas int) string {
		return fmt.Sprintf(`
resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = %q
  replicas = %d
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", settle_time = "0s" }
}
`, image, replicas)
	}
	digests := func() []string { return strings.Fields(s.incus("list", "--format", "csv", "--columns", digestTag)) }

	if said := apply(web("docker:traefik/whoami:v1.10.3", 1), 0); strings.Contains(said, unread) {
		t.Fatalf("the registry was not read:\n%s", said)
	}
	first := digests()
	if len(first) != 1 || !strings.HasPrefix(first[0], "sha256:") {
		t.Fatalf("the instances have the digests %q", first)
	}

	// Earlier releases recorded no digest. The fingerprint proves that the tag still refers to the server's image.
	s.incus("config", "unset", "web-g0", digestTag)
	said := apply(web("docker:traefik/whoami:v1.10.3", 2), 0)
	if got := digests(); strings.Contains(said, unread) || len(got) == 0 || got[0] != first[0] {
		t.Errorf("after adding a replica, the instances have the digests %q, want %s:\n%s", got, first[0], said)
	}

	if said := apply(web("private:traefik/whoami:v1.10.4", 1), 0); !words(unread).MatchString(said) || len(digests()) > 0 {
		t.Errorf("without access to the registry, the instances have the digests %q:\n%s", digests(), said)
	}
	run.destroy()

	// Without access to the registry, the version comes from the server's copy of the image.
	for _, remote := range []string{"docker", "private"} {
		said := apply(fmt.Sprintf(`
resource "homelabops_app" "db" {
  name     = "db"
  type     = "postgres"
  image    = "%s:library/postgres:17.6"
  version  = "16.4"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data" } }
  rollout  = { allow_downtime = true }

  secrets_wo         = { superuser = "only-for-this-test" }
  secrets_wo_version = 1
}
`, remote), 1)
		if !words("it contains version 17.6, but `version` is").MatchString(said) || strings.Contains(said, "Creating...") != (remote == "private") {
			t.Errorf("from the remote %s, the wrong version is not refused in time:\n%s", remote, said)
		}
	}
}
