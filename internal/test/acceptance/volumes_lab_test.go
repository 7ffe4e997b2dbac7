//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/knownvalue"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"
	"github.com/hashicorp/terraform-plugin-testing/terraform"
)

// keeper returns an App with one replica and a volume.
func (s *stage) keeper(image, volume string, allow bool, more ...string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = %q
  replicas = 1
  volumes  = { data = { path = "/data", %s } }
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "25s", settle_time = "1s", allow_downtime = %t }
  %s
}
`, image, volume, allow, strings.Join(more, "\n  "))
}

// inside runs a shell command in an instance.
func (s *stage) inside(instance, command string) string {
	s.t.Helper()
	out, err := s.Incus(context.Background(), "exec", "--project", s.project, instance, "--", "sh", "-c", command)
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// shows is inside for a command that changes nothing and prints something. It repeats the command if a busy Incus has lost the output.
func (s *stage) shows(instance, command string) (out string) {
	s.t.Helper()
	for try := 0; try < 3 && out == ""; try++ {
		out = s.inside(instance, command)
	}
	return out
}

// holds checks the content of a file in an instance. It downloads the file, because Incus 6.0.4 sometimes loses the output of a command.
func (s *stage) holds(instance, file, want string) error {
	if got := strings.TrimSpace(s.incus("file", "pull", instance+file, "-")); got != want {
		return fmt.Errorf("%s in %s contains %q, want %q", file, instance, got, want)
	}
	return nil
}

// inOrder matches an error that has the texts in this order.
func inOrder(texts ...string) *regexp.Regexp {
	var patterns []string
	for _, text := range texts {
		patterns = append(patterns, words(text).String())
	}
	return regexp.MustCompile(strings.Join(patterns, ".*"))
}

func TestLabVolumeIsResizedKeptAndReused(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0", "web/1.2.0")
	strategy := attribute("rollout_plan").AtMapKey("strategy")
	endpoint := fmt.Sprintf("endpoint = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }", s.listen)
	config := func(image, volume string, allow bool) string {
		return s.keeper(image, `uid = 472, mode = "0750", `+volume, allow, endpoint)
	}
	s.run(
		resource.TestStep{
			Config:           config("web/1.0.0", `size = "64MiB"`, false),
			ConfigPlanChecks: planned(known(attribute("class"), is("exclusive"))),
			Check: func(_ *terraform.State) error {
				s.inside("web", "echo precious > /data/file && sync")
				if got := s.shows("web", "stat -c '%u %g %a' /data"); got != "472 472 750" {
					return fmt.Errorf("owner, group and mode of the volume are %q", got)
				}
				return nil
			},
		},
		resource.TestStep{Config: config("web/1.0.0", `size = "64MiB"`, false), ConfigPlanChecks: emptyPlan()},
		// Increase the size while the instance runs.
		resource.TestStep{
			Config:           config("web/1.0.0", `size = "96MiB"`, false),
			ConfigPlanChecks: planned(updates(), known(strategy, is("in-place")), known(replica("0", "ipv4"), knownvalue.NotNull())),
			Check: func(_ *terraform.State) error {
				if got := strings.TrimSpace(s.incus("storage", "volume", "get", s.Pool(), "web-0-data", "size")); got != "96MiB" {
					return fmt.Errorf("the size of the volume is %s", got)
				}
				return s.has("web")
			},
		},
		resource.TestStep{Config: config("web/1.0.0", `size = "96MiB"`, false), ConfigPlanChecks: emptyPlan()},
		resource.TestStep{Config: config("web/1.0.0", `size = "32MiB"`, false), ExpectError: words(`volume "data" would shrink from 96MiB to 32MiB`)},
		// A new version causes downtime.
		resource.TestStep{
			Config:      config("web/1.1.0", `size = "96MiB"`, false),
			ExpectError: words("would stop web, because only one instance can use volume data (at /data)"),
		},
		resource.TestStep{
			Config: config("web/1.1.0", `size = "96MiB"`, true),
			ConfigPlanChecks: planned(updates(), known(strategy, is("recreate")),
				known(attribute("rollout_plan").AtMapKey("downtime"), knownvalue.NotNull()), known(replica("0", "instance"), is("web"))),
			Check: func(_ *terraform.State) error { return s.holds("web", "/data/file", "precious") },
		},
		resource.TestStep{Config: config("web/1.1.0", `size = "96MiB"`, true), ConfigPlanChecks: emptyPlan()},
		// The health check and the endpoint get a port on which nothing listens. The rollback must use the previous ports.
		resource.TestStep{
			Config:      strings.ReplaceAll(config("web/1.2.0", `size = "96MiB"`, true), "= 8080", "= 9090"),
			ExpectError: inOrder("Error: Rolled back", ":9090", "connection refused"),
		},
		resource.TestStep{
			Config: config("web/1.1.0", `size = "96MiB"`, true), ConfigPlanChecks: emptyPlan(),
			Check: func(_ *terraform.State) error { return s.holds("web", "/data/file", "precious") },
		},
		// A tainted App is replaced and keeps its volume.
		resource.TestStep{
			Config: config("web/1.1.0", `size = "96MiB"`, true), Taint: []string{theApp},
			ConfigPlanChecks: planned(plancheck.ExpectResourceAction(theApp, plancheck.ResourceActionDestroyBeforeCreate)),
			Check:            func(_ *terraform.State) error { return s.holds("web", "/data/file", "precious") },
		},
		// With retain = false, the volume is deleted with its App.
		resource.TestStep{
			Config:           config("web/1.1.0", `size = "96MiB", retain = false`, true),
			ConfigPlanChecks: planned(updates(), known(strategy, is("in-place"))),
		},
		resource.TestStep{Config: s.provider(), Check: func(_ *terraform.State) error {
			if got := s.incus("storage", "volume", "list", s.Pool(), "type=custom", "--format", "csv"); strings.TrimSpace(got) != "" {
				return fmt.Errorf("these volumes still exist: %s", got)
			}
			return s.has()
		}},
	)
}

// TestLabExistingVolumeIsRestoredButNotChanged updates an App whose volume was created by the user. It then rolls back to the first
// version by restoring a snapshot manually, as the guide describes.
func TestLabExistingVolumeIsRestoredButNotChanged(t *testing.T) {
	s := newStage(t, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad")
	s.incus("storage", "volume", "create", s.Pool(), "photos", "user.mine=yes")
	config := func(image string) string {
		return strings.Replace(s.keeper(image, `existing = "photos"`, true), `"generic-stateless"`, `"generic-stateful"`, 1)
	}
	holds := func(want string) resource.TestCheckFunc {
		return func(*terraform.State) error { return s.holds("web", "/data/file", want) }
	}
	s.run(
		resource.TestStep{Config: config("web/1.0.0"), Check: func(*terraform.State) error {
			s.inside("web", "echo first > /data/file && sync")
			return nil
		}},
		resource.TestStep{Config: config("web/2.0.0-bad"), ExpectError: inOrder("Rolled back", "500 Internal Server Error")},
		resource.TestStep{Config: config("web/1.1.0"), Check: func(*terraform.State) error {
			s.inside("web", "echo second > /data/file && sync")
			return s.has("web")
		}},
		resource.TestStep{
			PreConfig: func() {
				s.incus("delete", "--force", "web")
				s.incus("storage", "volume", "snapshot", "restore", s.Pool(), "photos", "web-g0-1.0.0")
			},
			Config: config("web/1.0.0"), Check: holds("first"),
		},
		resource.TestStep{Config: s.provider()},
	)
	for _, key := range []string{"user.homelab-ops.app", "user.homelab-ops.volume", "size"} {
		if got := strings.TrimSpace(s.incus("storage", "volume", "get", s.Pool(), "photos", key)); got != "" {
			t.Errorf("the provider has set %s = %s on the volume", key, got)
		}
	}
}
