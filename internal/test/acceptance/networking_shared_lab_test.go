//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// sharing returns Apps that have the ports first, first+1 and so on of an address.
func (s *stage) sharing(listen string, first, apps int, image string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "web" {
  count    = %d
  name     = "web${count.index}"
  type     = "generic-stateless"
  image    = %q
  replicas = 1
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "120s", settle_time = "1s", drain_timeout = "2s" }
  endpoint = { listen_address = %q, ports = [{ listen = %d + count.index, target = 8080 }] }
}
`, apps, image, listen, first)
}

// TestLabAppsOfTwoStatesShareAnAddress creates, updates and destroys the Apps of two states at the same time. The states are in different
// projects, and their Apps have the same names.
func TestLabAppsOfTwoStatesShareAnAddress(t *testing.T) {
	const apps = 5
	s := newStage(t, "web/1.0.0", "web/1.1.0")
	stages := []*stage{s, newStageOn(t, s.Lab)}
	runs := []*cli{stages[0].cli(), stages[1].cli()}
	both := func(command, image string) {
		t.Helper()
		var group sync.WaitGroup
		for n, run := range runs {
			run.write(stages[n].sharing(s.listen, 8000+n*apps, apps, image))
			group.Go(func() {
				do := run.w.Apply
				if command == "destroy" {
					do = run.w.Destroy
				}
				if out, err := do(t.Context()); err != nil || out.Code != 0 {
					t.Errorf("%s of state %d: exit code %d (%v)\n%s", command, n, out.Code, err, out.Text)
				}
			})
		}
		if group.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	both("apply", "web/1.0.0")
	var streams []*load.Load
	for n := range 2 * apps {
		streams = append(streams, load.Start(t.Context(), fmt.Sprintf("http://%s:%d/", s.listen, 8000+n), 1))
	}
	both("apply", "web/1.1.0")
	sent, failed := 0, 0
	for n, stream := range streams {
		result := stream.Stop()
		if sent, failed = sent+result.Sent, failed+result.Failed; result.Failed > 0 || result.Bodies["1.0.0"] == 0 || result.Bodies["1.1.0"] == 0 {
			t.Errorf("port %d: %s; answers %v", 8000+n, result, result.Bodies)
		}
	}
	t.Logf("%d Apps on one address were updated from two states: %d requests, %d failed", 2*apps, sent, failed)
	runs[0].settled()
	runs[1].settled()

	if text := runs[1].fails(stages[1].sharing(s.listen, 8004, apps, "web/1.1.0")); !words(`is used by App "web4" in project`).MatchString(text) {
		t.Errorf("a port of the other state:\n%s", text)
	}
	both("destroy", "web/1.1.0")
	if left := s.incus("network", "forward", "list", s.Network(), "--format", "csv"); strings.Contains(left, s.listen+",") {
		t.Errorf("the forward remains after its last App:\n%s", left)
	}
}
