//go:build lab

package acceptance_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// raced makes the scene use a provider that is built with the race detector and logs its requests.
func (s *scene) raced() {
	s.t.Helper()
	built, err := terraform.New(s.t.Context(), "../../..", s.t.TempDir(), "-race")
	if err != nil {
		s.t.Fatal(err)
	}
	s.w.Env = []string{
		"TF_CLI_CONFIG_FILE=" + built.Dir + "/terraform.rc", "TF_LOG_PROVIDER=DEBUG", "TF_LOG_PATH=" + filepath.Join(s.w.Dir, "log"),
		"GORACE=halt_on_error=0 log_path=" + filepath.Join(s.w.Dir, "race"),
	}
}

// requests returns the number of requests, and of image downloads, since the last call. It fails if the race detector has found anything.
func (s *scene) requests() (all, pulls int) {
	s.t.Helper()
	races, err := filepath.Glob(filepath.Join(s.w.Dir, "race.*"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, race := range races {
		text, err := os.ReadFile(race)
		s.t.Errorf("%s (%v)", text, err)
	}
	path := filepath.Join(s.w.Dir, "log")
	log, err := os.ReadFile(path)
	if err != nil {
		s.t.Fatal(err)
	}
	if bytes.Contains(log, []byte("DATA RACE")) {
		s.t.Error("the log has a data race")
	}
	if err := os.Remove(path); err != nil {
		s.t.Fatal(err)
	}
	for line := range bytes.Lines(log) {
		if bytes.Contains(line, []byte("incus request")) {
			all++
			if bytes.Contains(line, []byte("method=POST")) && bytes.Contains(line, []byte("path=/1.0/images")) {
				pulls++
			}
		}
	}
	return all, pulls
}

// step applies a configuration. It fails if the next plan is not empty, or if the apply downloads an image.
func (s *scene) step(what, config string) {
	s.t.Helper()
	s.write(config)
	applied := s.apply()
	requests, pulls := s.requests()
	planned := s.settled("after " + what)
	more, _ := s.requests()
	s.t.Logf("%s: %.1f s, %d requests, %d of them image downloads; the empty plan after the apply: %.1f s, %d requests", what, applied.Took.Seconds(), requests, pulls, planned.Took.Seconds(), more)
	if pulls > 0 {
		s.t.Errorf("%s: %d downloads of images that the server already has", what, pulls)
	}
}

// TestTortureManyAppsAtOnce creates, updates and removes ten Apps, each time in one apply. Some Apps are upstreams of
// others. The provider is built with the race detector, and only one node of the cluster has the image.
func TestTortureManyAppsAtOnce(t *testing.T) {
	t.Parallel()
	const plain, proxies = 7, 2
	s := newScene(t, "web/1.1.0", "haproxy/bookworm")
	s.raced()
	image, fingerprint := s.ColdImage(t, "web/1.0.0", "m2")
	config := func(image string) string {
		var text strings.Builder
		text.WriteString(strings.ReplaceAll(webs("web", 2), "web/1.0.0", image))
		for n := range plain {
			text.WriteString(strings.ReplaceAll(webs(fmt.Sprintf("app%d", n), 1), "web/1.0.0", image))
		}
		for n := range proxies {
			fmt.Fprintf(&text, `
resource "homelabops_app" "proxy%[1]d" {
  name      = "proxy%[1]d"
  type      = "haproxy"
  image     = "haproxy/bookworm"
  replicas  = 1
  upstreams = { web = { app = homelabops_app.web.id } }
  params    = { frontends = [{ name = "web", port = 80, upstream = "web", upstream_port = 8080 }] }
  rollout   = { min_healthy_time = "1s", healthy_deadline = "3m", settle_time = "1s" }
}
`, n)
		}
		return text.String()
	}
	routesTo := func(generation int) {
		t.Helper()
		for n := range proxies {
			file, err := s.Incus(t.Context(), "file", "pull", "--project", s.project, fmt.Sprintf("proxy%d-g0/etc/haproxy/haproxy.cfg", n), "-")
			if err != nil {
				t.Fatal(err)
			}
			for generations := range 2 {
				if has := strings.Contains(file, fmt.Sprintf("web-0-g%d", generations)) && strings.Contains(file, fmt.Sprintf("web-1-g%d", generations)); has != (generations == generation) {
					t.Errorf("proxy%d does not route to generation %d only:\n%s", n, generation, file)
				}
			}
		}
	}
	s.step(fmt.Sprintf("creation of %d Apps", 1+plain+proxies), config(image))
	routesTo(0)
	t.Logf("the image is now on %v", s.ImageMembers(fingerprint))
	s.step(fmt.Sprintf("upgrade of %d Apps with %d dependent Apps", 1+plain, proxies), config("web/1.1.0"))
	routesTo(1)
	out, err := s.w.Destroy(t.Context())
	if err != nil || out.Code != 0 {
		t.Fatalf("destroy: %v\n%s", err, out.Text)
	}
	requests, _ := s.requests()
	t.Logf("destroy: %.1f s, %d requests", out.Took.Seconds(), requests)
	if !t.Failed() {
		t.Logf("torture: apps_at_once=%d races=0", 1+plain+proxies)
	}
	if left, err := s.Incus(t.Context(), "list", "--project", s.project, "--format", "csv", "--columns", "n"); err != nil || strings.TrimSpace(left) != "" {
		t.Errorf("the instances %q still exist (%v)", left, err)
	}
}
