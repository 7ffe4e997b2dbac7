package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

func TestMain(m *testing.M) {
	// After a test has restarted the lab's Incus daemon, a goroutine waits for the daemon to exit.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/homelabops/terraform-provider-homelabops/internal/lab.reap"))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bubble runs a test on a simulated server with a fake clock.
func bubble(t *testing.T, replicas int, test func(t *testing.T, s *sim), options ...incustest.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, replicas, options...)
		test(t, s)
		for _, b := range s.violations {
			t.Error(b)
		}
	})
}

func TestHealthGatesOfNewReplicasRunAtTheSameTime(t *testing.T) {
	bubble(t, 20, func(t *testing.T, s *sim) {
		began := time.Now()
		s.mustCreate()
		if took := time.Since(began); took >= 2*s.desired.Rollout.MinHealthyTime {
			t.Errorf("20 replicas took %s of simulated time, as long as two health gates", took)
		}
	})
}

func TestPromotionWaitsForHealthGate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		// Health checks fail until 5 s after the start, pass until 8 s, fail until 10 s, and then always pass.
		s.health = func(_, version string, age time.Duration) error {
			if version == "1.1.0" && (age < 5*time.Second || age >= 8*time.Second && age < 10*time.Second) {
				return errors.New("500 Internal Server Error")
			}
			return nil
		}
		s.desired.Rollout.MinHealthyTime, s.desired.Rollout.HealthyDeadline = 10*time.Second, time.Minute
		s.desired.Health.Interval = 500 * time.Millisecond
		var promoted time.Time
		s.server.Meanwhile(1, patchOf("web-g1"), func(context.Context) bool { promoted = time.Now(); return true })
		s.must(s.upgrade("1.1.0"))
		if got := promoted.Sub(s.started["web-g1"]) - retry.FirstCheckPause; got != 20*time.Second {
			t.Errorf("promoted %s after its first health check, want exactly 20s: 10s unhealthy and 10s of passed health checks", got)
		}
	})
}

func TestFailureOfOneReplicaRollsBackAll(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.unhealthy("web-1-g1")
		result, err := s.upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "web-1-g1") || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("want a rollback with the health check error of web-1-g1, got: %v", err)
		}
		s.expect("afterwards", "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → web-0-g0")
		if n := len(result.App.Instances()); n != 3 {
			t.Errorf("the result reports %d instances, want 3", n)
		}
	})
}

func TestFailureWithinSettleTimeRollsBack(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.health = func(_, version string, age time.Duration) error {
			if version == "1.1.0" && age > 5*time.Second {
				return errors.New("502 Bad Gateway")
			}
			return nil
		}
		_, err := s.upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, rollout.ErrSettle) || !strings.Contains(err.Error(), "502 Bad Gateway") {
			t.Errorf("want a rollback within the settle time with the health check error, got: %v", err)
		}
		s.expect("afterwards", simOld)
	})
}

func TestCandidateThatFailsAfterItsHealthGateIsNotPromoted(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		checks := 0
		s.health = func(_, version string, _ time.Duration) error {
			if version != "1.1.0" {
				return nil
			}
			if checks++; checks > 3 { // health gate at 0, 2 and 4 s, then the last check before the promotion
				return errors.New("connection refused")
			}
			return nil
		}
		s.fails(s.upgrade("1.1.0")).as(rollout.ErrRolledBack, "last health check before its promotion")
		s.expect("afterwards", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestNextRunRollsBackPromotionOfKilledRun(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.server.Kill(1, func(r incustest.Request) bool {
			return r.Method == http.MethodPost && strings.Contains(string(r.Body), "web-1-g1")
		}, false)
		s.killed(s.upgrade("1.1.0"))
		s.expect("after the kill", "web-0-g0 active 1.0.0 Stopped; web-0-g1 active 1.1.0 Running; web-1-g0 active 1.0.0 Running → web-0-g1")
		s.unhealthy("web-1-g1")
		s.fails(s.upgrade("1.1.0")).as(rollout.ErrRolledBack)
		s.expect("after the next run", simOld)
	})
}

func TestMissingImageFailsImmediately(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		begin := time.Now()
		s.fails(s.upgrade("9.9.9")).as(rollout.ErrImage, `"web/9.9.9"`)
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("the run took %s, want it to fail immediately", took)
		}
		s.expect("afterwards", simOld)
	})
}

func TestInPlaceChangeKeepsInstances(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.desired.App.Limits, s.desired.App.Description = map[string]string{"limits.memory": "256MiB"}, "the web"
		result := s.must(s.upgrade("1.0.0"))
		if result.Plan.Strategy != plan.InPlace {
			t.Errorf("strategy is %s, want in-place", result.Plan.Strategy)
		}
		s.expect("afterwards", simOld)
		for _, i := range s.server.Instances() {
			if i.Config["limits.memory"] != "256MiB" || i.Description != "the web" {
				t.Errorf("%s has memory %q and description %q", i.Name, i.Config["limits.memory"], i.Description)
			}
		}
		s.desired.App.Limits = nil
		s.must(s.upgrade("1.0.0"))
		for _, i := range s.server.Instances() {
			if value, ok := i.Config["limits.memory"]; ok {
				t.Errorf("%s still has limits.memory %q", i.Name, value)
			}
		}
	})
}

func TestReloadKeepsInstance(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.desired.App.Type, s.desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.mustCreate()
		s.desired.App.Params = map[string]any{"config": "bad"}
		if _, err := s.upgrade("1.0.0"); err == nil || !strings.Contains(err.Error(), "fake -t: line 1: bad") {
			t.Errorf("want the error of the configuration check, got: %v", err)
		}
		if content, _, _ := s.server.File("web-g0", "/etc/fake/fake.conf"); string(content) != "one" {
			t.Errorf("after a rejected reload the file contains %q, want the old content", content)
		}
		s.desired.App.Params = map[string]any{"config": "two"}
		result, err := s.upgrade("1.0.0")
		if err != nil || result.Plan.Strategy != plan.InPlace {
			t.Fatalf("the strategy is %s (%v), want in-place", result.Plan.Strategy, err)
		}
		if content, _, _ := s.server.File("web-g0", "/etc/fake/fake.conf"); string(content) != "two" {
			t.Errorf("after the reload the file contains %q, want the new content", content)
		}
		s.expect("afterwards", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestUnhealthyReloadIsRolledBackOnAllReplicas(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.desired.App.Type, s.desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.desired.App.Secrets, s.desired.App.SecretsVersion = map[string]string{"password": "x"}, "1"
		s.mustCreate()
		former := s.desired
		former.App.Secrets = nil // not stored in state
		s.health = func(instance, _ string, _ time.Duration) error {
			if content, _, _ := s.server.File(instance, "/etc/fake/fake.conf"); instance == "web-1-g0" && string(content) == "two" {
				return errors.New("500 Internal Server Error")
			}
			return nil
		}
		s.desired.Prior.Config = &former.DesiredState
		s.desired.App.Params = map[string]any{"config": "two"}
		begin := time.Now()
		_, err := s.upgrade("1.0.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "web-1-g0") || !strings.Contains(err.Error(), "500 Internal Server Error") {
			t.Errorf("want a reload that was rolled back because of web-1-g0, got: %v", err)
		}
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("the run took %s, want the unhealthy configuration rolled back within 20s", took)
		}
		for _, name := range []string{"web-0-g0", "web-1-g0"} {
			if content, _, _ := s.server.File(name, "/etc/fake/fake.conf"); string(content) != "one" {
				t.Errorf("%s has the configuration %q, want the old one", name, content)
			}
		}
		s.desired = former
		if result, err := s.upgrade("1.0.0"); err != nil || !result.Plan.Empty() {
			t.Errorf("the old configuration has the plan %v (%v), want none", result.Plan.Steps(), err)
		}
	})
}

func TestTwoProcessesNeverUseEachOthersInstances(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		other := *s.Engine
		other.Locks = &rollout.Locks{} // another process
		s.health = func(_, version string, age time.Duration) error {
			if version == "1.0.0" {
				return errors.New("connection refused")
			}
			return nil
		}
		first := make(chan error, 1)
		go func() {
			_, err := s.create()
			first <- err
		}()
		time.Sleep(5 * time.Second) // until the first run checks its candidate
		if _, err := other.Apply(t.Context(), toCreate(s.to("1.1.0"))); err != nil {
			t.Errorf("the second run failed: %v", err)
		}
		err := <-first
		// The first run finds that its instance was either deleted or replaced.
		if err == nil || !strings.Contains(err.Error(), "another run") && !strings.Contains(err.Error(), "was deleted by another user or process") {
			t.Errorf("want the first run to fail because of the second one, got: %v", err)
		}
		s.expect("afterwards", "web-g0 active 1.1.0 Running → web-g0")
	})
}

func TestDriftIsCorrectedAndOtherKeysArePreserved(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.desired.App.Limits = map[string]string{"limits.memory": "256MiB"}
		s.mustCreate()
		must(t, s.server.Edit("web-0-g0", func(i *incus.Instance) {
			i.Config["limits.memory"] = "1GiB"
			i.Config["user.backup"] = "nightly"
			i.Status, i.StatusCode = incus.StatusStopped, 102
		}))
		s.server.Remove("web-1-g0")
		s.desired.Prior.Generations = map[string]int{"0": 0, "1": 0}
		s.must(s.upgrade("1.0.0"))
		s.expect("after the repair", "web-0-g0 active 1.0.0 Running; web-1-g1 active 1.0.0 Running → web-0-g0")
		healed, _ := s.server.Instance("web-0-g0")
		if healed.Config["limits.memory"] != "256MiB" || healed.Config["user.backup"] != "nightly" {
			t.Errorf("limits.memory is %q and user.backup is %q, want 256MiB and nightly", healed.Config["limits.memory"], healed.Config["user.backup"])
		}
		s.must(s.upgrade("1.1.0"))
		if next, _ := s.server.Instance("web-0-g1"); next.Config["user.backup"] != "nightly" {
			t.Errorf("user.backup was not copied to the new instance")
		}
	})
}

func TestEndpointSwitchesIfItsReplicaIsStoppedByHand(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		must(t, s.server.Edit("web-0-g0", func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 }))
		movedFirst := false
		s.health = func(string, string, time.Duration) error {
			forward, _ := s.server.Forward(incustest.DefaultNetwork, listen)
			movedFirst = movedFirst || forward.Ports[0].TargetAddress == s.server.Address("web-1-g0")
			return nil
		}
		s.must(s.upgrade("1.0.0"))
		if !movedFirst {
			t.Error("the endpoint was not switched to the running replica while the other one started")
		}
		s.expect("afterwards", simOld)
	})
}

func TestReplicasCanBeAddedAndRemoved(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.desired.Replicas.Count = 3
		s.must(s.upgrade("1.0.0"))
		s.expect("with three replicas", "web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running; web-g0 active 1.0.0 Running → web-g0")
		s.desired.Replicas.Count = 1
		s.must(s.upgrade("1.0.0"))
		s.expect("with one replica", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestEndpointMovesToAnotherAddress(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.desired.Endpoint = &app.Endpoint{ListenAddress: "10.99.1.2", Ports: s.desired.Endpoint.Ports}
		s.must(s.upgrade("1.0.0"))
		if _, still := s.server.Forward(incustest.DefaultNetwork, listen); still {
			t.Error("the old endpoint still exists")
		}
		if _, there := s.server.Forward(incustest.DefaultNetwork, "10.99.1.2"); !there {
			t.Error("the new endpoint does not exist")
		}
	})
}

func TestOldEndpointWorksUntilRolloutIsComplete(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.desired.Endpoint = nil
		s.desired.App.Floating = &renderer.Floating{Address: listen + "/24", Interface: "eth0", Router: 51}
		healthy := s.health
		s.health = func(instance, version string, age time.Duration) error {
			if instance == "web-1-g1" {
				return errors.New("connection refused")
			}
			return healthy(instance, version, age)
		}
		s.fails(s.upgrade("1.1.0")).as(rollout.ErrRolledBack) // after the first replica's promotion
		s.health = healthy
		if forward, ok := s.server.Forward(incustest.DefaultNetwork, listen); !ok || forward.Ports[0].TargetAddress != s.server.Address("web-0-g0") {
			t.Errorf("after the rollback the old endpoint is %+v, want it to point to web-0-g0", forward)
		}
		if _, err := s.upgrade("1.1.0"); err != nil { // the simulation reports instances that stop while the endpoint points to them
			t.Fatal(err)
		}
		if _, still := s.server.Forward(incustest.DefaultNetwork, listen); still {
			t.Error("the old endpoint still exists")
		}
	})
}

func TestForeignResourcesAreNotChanged(t *testing.T) {
	ctx := context.Background()
	for name, tc := range map[string]struct {
		prepare func(s *sim) error
		kind    error
		text    string
	}{
		"an instance with the App's name but without its tags": {func(s *sim) error {
			op, err := s.Incus.CreateInstance(ctx, incus.InstancesPost{Name: "web-0-g0", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}})
			if err != nil {
				return err
			}
			return op.Wait(ctx)
		}, inventory.ErrExists, `instance "web-0-g0" already exists and doesn't belong to App "web"`},
		"an App with the same name": {func(s *sim) error {
			_, err := s.create()
			return err
		}, inventory.ErrExists, "an App of this name already exists: web-0-g0, web-1-g0"},
		"another forward with the same address": {func(s *sim) error {
			return s.Incus.CreateNetworkForward(ctx, incustest.DefaultNetwork, incus.NetworkForward{ListenAddress: listen})
		}, inventory.ErrRefused, "the listen address 10.99.1.1 on network \"incusbr0\" is used by another forward"},
		"the network's broadcast address": {func(s *sim) error {
			s.desired.Endpoint.ListenAddress = "10.99.0.255"
			return nil
		}, inventory.ErrRefused, "broadcast address of network"},
		"a missing network": {func(s *sim) error {
			s.desired.App.Network = "home-lan"
			return nil
		}, inventory.ErrRefused, `network "home-lan" does not exist`},
		"a missing storage pool": {func(s *sim) error {
			s.desired.App.StoragePool = "fast"
			return nil
		}, inventory.ErrRefused, `storage pool "fast" does not exist`},
		"a missing profile": {func(s *sim) error {
			s.desired.App.Profiles = []string{"default", "web"}
			return nil
		}, inventory.ErrRefused, `profile "web" does not exist`},
		"an outdated plan": {func(s *sim) error {
			s.desired.Expected.Instances = map[string]string{"0": "web-0-g4"}
			return nil
		}, rollout.ErrStale, `for replica "0", the plan shows instance "web-0-g4"`},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				must(t, tc.prepare(s))
				before := s.server.Count(incustest.Mutating)
				result, err := s.create()
				if !errors.Is(err, tc.kind) || !strings.Contains(err.Error(), tc.text) {
					t.Errorf("want %q of kind %q, got: %v", tc.text, tc.kind, err)
				}
				if result.Begun {
					t.Error("result.Begun is true, want false")
				}
				if n := s.server.Count(incustest.Mutating) - before; n != 0 {
					t.Errorf("%d API calls changed something, want none", n)
				}
			})
		})
	}
}

func TestTimeoutErrorContainsLastHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, incustest.WithNetwork("silent", "bridge", ""))
		s.desired.Endpoint, s.desired.App.Network = nil, "silent"
		s.health = func(string, string, time.Duration) error { return errors.New("instance has no address") }
		begin := time.Now()
		_, err := s.create()
		if !errors.Is(err, rollout.ErrGate) {
			t.Fatalf("want a health check timeout, got: %v", err)
		}
		for _, part := range []string{"bring up web-g0", "within 20s", "instance has no address", "instance web-g0 is running", "eth0", "Everything that was created has been removed."} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("the error does not contain %q: %v", part, err)
			}
		}
		if took := time.Since(begin); took < 20*time.Second || took > 40*time.Second {
			t.Errorf("the run took %s, want about 20s", took)
		}
		s.expect("afterwards", " → nothing")
	})
}

func TestFailedCreateIsKeptOnRequest(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.desired.OnFailure = plan.Keep
		s.desired.App.Image, s.desired.App.Version = "web/2.0.0", "2.0.0"
		result, err := s.create()
		if !errors.Is(err, rollout.ErrGate) || len(result.App.Instances()) != 1 {
			t.Errorf("want one instance kept and reported, got %d with: %v", len(result.App.Instances()), err)
		}
		s.expect("afterwards", "web-g0 candidate 2.0.0 Running → nothing")
	})
}

func TestSecondRunOnSameAppFails(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		release := s.server.Hold(incustest.To("POST", "/1.0/instances"))
		first := make(chan error, 1)
		go func() {
			_, err := s.create()
			first <- err
		}()
		synctest.Wait()
		s.fails(s.create()).as(lease.ErrHeld)
		release()
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

func TestDestroyStopsNothingIfAnInstanceIsProtected(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.mustCreate()
		must(t, s.server.Edit("web-1-g0", func(i *incus.Instance) { i.Config["security.protection.delete"] = "true" }))
		s.fails(s.Destroy(t.Context(), "web", inventory.App{})).as(inventory.ErrRefused)
		s.expect("afterwards", simOld)
	})
}

// TestDrainContinuesIfConnectionsAreUnknown simulates an instance whose table of connections is empty and lacks even its header.
// The run must warn that it may have cut off connections.
func TestDrainContinuesIfConnectionsAreUnknown(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.mustCreate()
		s.server.OnRead = func(string, string) []byte { return []byte("\n") }
		result, err := s.upgrade("1.1.0")
		if warnings := fmt.Sprint(result.Warnings); err != nil || !strings.Contains(warnings, "Connections cut off") || !strings.Contains(warnings, "the instance returned no list of TCP connections") {
			t.Errorf("the upgrade ended with %v and the warnings %s, want only a warning about connections", err, warnings)
		}
	})
}
