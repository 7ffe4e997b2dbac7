//go:build lab

package haproxy

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// writer returns a proxy with port 5000 for the primary and port 5001 for the standbys.
func writer(t *testing.T, u renderer.Upstream) renderer.App {
	t.Helper()
	return proxy(t, u,
		map[string]any{"name": "writer", "port": 5000, "mode": "tcp", "upstream": "db", "upstream_port": 5432, "check": map[string]any{"type": "patroni"}},
		map[string]any{"name": "readers", "port": 5001, "mode": "tcp", "upstream": "db", "upstream_port": 5432, "check": map[string]any{"type": "patroni", "role": "replica"}},
	)
}

func TestLabPrimaryPortNeverReachesStandby(t *testing.T) {
	t.Parallel()
	for _, image := range []string{"haproxy/bookworm", "haproxy/trixie"} {
		t.Run(image, func(t *testing.T) {
			t.Parallel()
			databases := startDatabases(t, lab.Attach(t), 3)
			r, a := Renderer{}, writer(t, databases.upstream)
			lb := renderertest.Deploy(t, r, a, image)
			lb.AwaitHealthy(t, r, a)
			port := net.JoinHostPort(lb.Target.Addresses[0], "5000")
			reload := func(times int, spec renderer.Spec) {
				t.Helper()
				for range times {
					if err := r.Reload(t.Context(), lb, a, lb.Target.Instance, spec); err != nil {
						t.Fatal(err)
					}
				}
			}
			spec := renderertest.Desired(t, r, a)

			for _, phase := range []struct {
				name string
				do   func()
				// unanswered is set if connections may fail, because the primary or haproxy is briefly down.
				unanswered bool
			}{
				{"a start of haproxy", func() { restart(t, lb) }, true},
				{"5 reloads", func() { reload(5, spec) }, false},
				{"a switchover and a reload", func() { databases.switchTo(1); reload(1, spec) }, true},
			} {
				load := startSessions(port, 4)
				phase.do()
				load.await("primary", 100)
				answers, slowest := load.end()
				t.Logf("during %s, %d connections to the writer's port reached the primary, %d reached a standby and %d failed; the slowest took %s",
					phase.name, answers["primary"], answers["replica"], answers[""], slowest.Round(time.Millisecond))
				if answers["replica"] != 0 || answers["primary"] < 100 || answers[""] > 0 && !phase.unanswered {
					t.Errorf("during %s, the writer's port returned %v", phase.name, answers)
				}
			}

			// Without the tcp-request rules (see writeGuard), haproxy sends connections to standbys after a reload.
			unguarded := spec
			unguarded.InPlace.Files = slices.Clone(spec.InPlace.Files)
			unguarded.InPlace.Files[0].Content = without(spec.InPlace.Files[0].Content, "tcp-request")
			load := startSessions(port, 4)
			reload(5, unguarded)
			answers, _ := load.end()
			t.Logf("without the guard: %d connections reached the primary, %d reached a standby and %d failed", answers["primary"], answers["replica"], answers[""])
			if answers["replica"] == 0 {
				t.Errorf("the test proves nothing: without the guard, no connection reached a standby: %v", answers)
			}
		})
	}
}

// After a reload, haproxy treats a server as healthy until its first health check. During that time, it must not mistake a
// standby for the primary just because the standby is the only server that is up.
func TestLabPrimaryPortDoesNotReachSingleStandby(t *testing.T) {
	t.Parallel()
	databases := startDatabases(t, lab.Attach(t), 1)
	databases.mu.Lock()
	databases.primary = -1
	databases.mu.Unlock()
	r, a := Renderer{}, writer(t, databases.upstream)
	lb := renderertest.Deploy(t, r, a, "haproxy/bookworm")
	lb.AwaitHealthy(t, r, a)
	load := startSessions(net.JoinHostPort(lb.Target.Addresses[0], "5000"), 4)
	for range 3 {
		if err := r.Reload(t.Context(), lb, a, lb.Target.Instance, renderertest.Desired(t, r, a)); err != nil {
			t.Fatal(err)
		}
	}
	databases.switchTo(0)
	answers, _ := load.end()
	t.Logf("%d connections to the writer's port reached the primary, %d reached a standby and %d failed", answers["primary"], answers["replica"], answers[""])
	if answers["replica"] != 0 || answers["primary"] == 0 {
		t.Errorf("the writer's port returned %v", answers)
	}
}

// restart kills all haproxy processes. It waits until init has restarted haproxy, and haproxy has checked all replicas.
func restart(t *testing.T, lb *renderertest.Container) {
	t.Helper()
	result, err := lb.Exec(t.Context(), lb.Target.Instance, incus.ExecPost{Command: []string{"sh", "-c", "all=$(pidof haproxy) && { kill -9 $all; true; }"}})
	if err != nil || result.ExitCode != 0 {
		t.Fatalf("kill haproxy: %v, %s", err, result.Stderr)
	}
	time.Sleep(time.Second) // init waits before it restarts haproxy
	renderertest.Eventually(t, "haproxy after its restart", func() error {
		return lb.Prober.TCP(t.Context(), lb.Target, renderer.TCPProbe{Port: 5000})
	})
	time.Sleep(3 * time.Second) // until haproxy has checked all replicas
}

// without returns the text without lines that contain the word.
func without(text, word string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool { return strings.Contains(line, word) }), "\n")
}
