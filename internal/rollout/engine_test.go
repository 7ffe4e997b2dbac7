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

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func TestHealthGatesOfNewReplicasRunAtTheSameTime(t *testing.T) {
	bubble(t, 20, func(t *testing.T, s *sim) {
		began := time.Now()
		s.MustCreate()
		if took := time.Since(began); took >= 2*s.Desired.Rollout.MinHealthyTime {
			t.Errorf("20 replicas took %s of simulated time, as long as two health gates", took)
		}
	})
}

func TestPromotionWaitsForHealthGate(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		// Health checks fail until 5 s after the start, pass until 8 s, fail until 10 s, and then always pass.
		s.Health = func(_, version string, age time.Duration) error {
			if version == "1.1.0" && (age < 5*time.Second || age >= 8*time.Second && age < 10*time.Second) {
				return errors.New("500 Internal Server Error")
			}
			return nil
		}
		s.Desired.Rollout.MinHealthyTime, s.Desired.Rollout.HealthyDeadline = 10*time.Second, time.Minute
		s.Desired.Health.Interval = 500 * time.Millisecond
		var promoted time.Time
		s.Server.Meanwhile(1, patchOf("web-g1"), func(context.Context) bool { promoted = time.Now(); return true })
		s.Must(s.Upgrade("1.1.0"))
		if got := promoted.Sub(s.Started["web-g1"]) - retry.FirstCheckDelay; got != 20*time.Second {
			t.Errorf("promoted %s after its first health check, want exactly 20s: 10s unhealthy and 10s of passed health checks", got)
		}
	})
}

func TestFailureOfOneReplicaRollsBackAll(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Unhealthy("web-1-g1")
		result, err := s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "web-1-g1") || !strings.Contains(err.Error(), "connection refused") {
			t.Errorf("want a rollback with the health check error of web-1-g1, got: %v", err)
		}
		s.Expect("afterwards", "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → web-0-g0")
		if n := len(result.App.Instances()); n != 3 {
			t.Errorf("the result reports %d instances, want 3", n)
		}
	})
}

func TestFailureWithinSettleTimeRollsBack(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Health = func(_, version string, age time.Duration) error {
			if version == "1.1.0" && age > 5*time.Second {
				return errors.New("502 Bad Gateway")
			}
			return nil
		}
		_, err := s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, rollout.ErrSettle) || !strings.Contains(err.Error(), "502 Bad Gateway") {
			t.Errorf("want a rollback within the settle time with the health check error, got: %v", err)
		}
		s.Expect("afterwards", rollouttest.SimOld)
	})
}

func TestCandidateThatFailsAfterItsHealthGateIsNotPromoted(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		checks := 0
		s.Health = func(_, version string, _ time.Duration) error {
			if version != "1.1.0" {
				return nil
			}
			if checks++; checks > 3 { // health gate at 0, 2 and 4 s, then the last check before the promotion
				return errors.New("connection refused")
			}
			return nil
		}
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "last health check before its promotion")
		s.Expect("afterwards", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestNextRunRollsBackPromotionOfKilledRun(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.Kill(1, func(r incustest.Request) bool {
			return r.Method == http.MethodPost && strings.Contains(string(r.Body), "web-1-g1")
		}, false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Expect("after the kill", "web-0-g0 active 1.0.0 Stopped; web-0-g1 active 1.1.0 Running; web-1-g0 active 1.0.0 Running → web-0-g1")
		s.Unhealthy("web-1-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
		s.Expect("after the next run", rollouttest.SimOld)
	})
	bubble(t, 2, func(_ *testing.T, s *sim) {
		s.MustCreate()
		s.Server.Kill(1, func(r incustest.Request) bool {
			return r.Method == http.MethodPost && strings.Contains(string(r.Body), "web-1-g1")
		}, false)
		s.Killed(s.Upgrade("1.1.0"))
		s.expectBootKeys("web-0-g1", "autorestart=false")
		s.Must(s.Upgrade("1.1.0"))
		s.expectBootKeys("web-0-g1", "autorestart=true")
	})
}

func TestMissingImageFailsImmediately(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		begin := time.Now()
		s.Fails(s.Upgrade("9.9.9")).As(rollout.ErrImage, `"web/9.9.9"`)
		if took := time.Since(begin); took > 2*time.Second {
			t.Errorf("the run took %s, want it to fail immediately", took)
		}
		s.Expect("afterwards", rollouttest.SimOld)
	})
}

func TestInPlaceChangeKeepsInstances(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.App.Limits, s.Desired.App.Description = map[string]string{"limits.memory": "256MiB"}, "the web"
		result := s.Must(s.Upgrade("1.0.0"))
		if result.Plan.Strategy != plan.InPlace {
			t.Errorf("strategy is %s, want in-place", result.Plan.Strategy)
		}
		s.Expect("afterwards", rollouttest.SimOld)
		for _, i := range s.Server.Instances() {
			if i.Config["limits.memory"] != "256MiB" || i.Description != "the web" {
				t.Errorf("%s has memory %q and description %q", i.Name, i.Config["limits.memory"], i.Description)
			}
		}
		s.Desired.App.Limits = nil
		s.Must(s.Upgrade("1.0.0"))
		for _, i := range s.Server.Instances() {
			if value, ok := i.Config["limits.memory"]; ok {
				t.Errorf("%s still has limits.memory %q", i.Name, value)
			}
		}
	})
}

func TestReloadKeepsInstance(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Type, s.Desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.MustCreate()
		s.Desired.App.Params = map[string]any{"config": "bad"}
		if _, err := s.Upgrade("1.0.0"); err == nil || !strings.Contains(err.Error(), "fake -t: line 1: bad") {
			t.Errorf("want the error of the configuration check, got: %v", err)
		}
		if content, _, _ := s.Server.File("web-g0", "/etc/fake/fake.conf"); string(content) != "one" {
			t.Errorf("after a rejected reload the file contains %q, want the old content", content)
		}
		s.Desired.App.Params = map[string]any{"config": "two"}
		result, err := s.Upgrade("1.0.0")
		if err != nil || result.Plan.Strategy != plan.InPlace {
			t.Fatalf("the strategy is %s (%v), want in-place", result.Plan.Strategy, err)
		}
		if content, _, _ := s.Server.File("web-g0", "/etc/fake/fake.conf"); string(content) != "two" {
			t.Errorf("after the reload the file contains %q, want the new content", content)
		}
		s.Expect("afterwards", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestUnhealthyReloadIsRolledBackOnAllReplicas(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.App.Type, s.Desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.Desired.App.Secrets, s.Desired.App.SecretsVersion = map[string]string{"password": "x"}, "1"
		s.MustCreate()
		former := s.Desired
		former.App.Secrets = nil // not stored in state
		s.Health = func(instance, _ string, _ time.Duration) error {
			if content, _, _ := s.Server.File(instance, "/etc/fake/fake.conf"); instance == "web-1-g0" && string(content) == "two" {
				return errors.New("500 Internal Server Error")
			}
			return nil
		}
		s.Desired.Prior.Config = &former.DesiredState
		s.Desired.App.Params = map[string]any{"config": "two"}
		begin := time.Now()
		_, err := s.Upgrade("1.0.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "web-1-g0") || !strings.Contains(err.Error(), "500 Internal Server Error") {
			t.Errorf("want a reload that was rolled back because of web-1-g0, got: %v", err)
		}
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("the run took %s, want the unhealthy configuration rolled back within 20s", took)
		}
		for _, name := range []string{"web-0-g0", "web-1-g0"} {
			if content, _, _ := s.Server.File(name, "/etc/fake/fake.conf"); string(content) != "one" {
				t.Errorf("%s has the configuration %q, want the old one", name, content)
			}
		}
		s.Desired = former
		if result, err := s.Upgrade("1.0.0"); err != nil || !result.Plan.Empty() {
			t.Errorf("the old configuration has the plan %v (%v), want none", result.Plan.Describe(), err)
		}
	})
}

func TestTwoProcessesNeverUseEachOthersInstances(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		other := *s.Engine
		other.Locks = &rollout.Locks{} // another process
		s.Health = func(_, version string, age time.Duration) error {
			if version == "1.0.0" {
				return errors.New("connection refused")
			}
			return nil
		}
		first := make(chan error, 1)
		go func() {
			_, err := s.Create()
			first <- err
		}()
		time.Sleep(5 * time.Second) // until the first run checks its candidate
		if _, err := other.Apply(t.Context(), rollouttest.ToCreate(s.To("1.1.0"))); err != nil {
			t.Errorf("the second run failed: %v", err)
		}
		err := <-first
		// The first run finds that its instance was either deleted or replaced.
		if err == nil || !strings.Contains(err.Error(), "another run") && !strings.Contains(err.Error(), "was deleted by another user or process") {
			t.Errorf("want the first run to fail because of the second one, got: %v", err)
		}
		s.Expect("afterwards", "web-g0 active 1.1.0 Running → web-g0")
	})
}

func TestDriftIsCorrectedAndOtherKeysArePreserved(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Desired.App.Limits = map[string]string{"limits.memory": "256MiB"}
		s.MustCreate()
		must(t, s.Server.Edit("web-0-g0", func(i *incus.Instance) {
			i.Config["limits.memory"] = "1GiB"
			i.Config["user.backup"] = "nightly"
			i.Status, i.StatusCode = incus.StatusStopped, 102
		}))
		s.Server.Remove("web-1-g0")
		s.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0}
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("after the repair", "web-0-g0 active 1.0.0 Running; web-1-g1 active 1.0.0 Running → web-0-g0")
		healed, _ := s.Server.Instance("web-0-g0")
		if healed.Config["limits.memory"] != "256MiB" || healed.Config["user.backup"] != "nightly" {
			t.Errorf("limits.memory is %q and user.backup is %q, want 256MiB and nightly", healed.Config["limits.memory"], healed.Config["user.backup"])
		}
		s.Must(s.Upgrade("1.1.0"))
		if next, _ := s.Server.Instance("web-0-g1"); next.Config["user.backup"] != "nightly" {
			t.Errorf("user.backup was not copied to the new instance")
		}
	})
}

func TestEndpointSwitchesIfItsReplicaIsStoppedByHand(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		must(t, s.Server.Edit("web-0-g0", func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 }))
		movedFirst := false
		s.Health = func(string, string, time.Duration) error {
			forward, _ := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen)
			movedFirst = movedFirst || forward.Ports[0].TargetAddress == s.Server.Address("web-1-g0")
			return nil
		}
		s.Must(s.Upgrade("1.0.0"))
		if !movedFirst {
			t.Error("the endpoint was not switched to the running replica while the other one started")
		}
		s.Expect("afterwards", rollouttest.SimOld)
	})
}

func TestReplicasCanBeAddedAndRemoved(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Replicas.Count = 3
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("with three replicas", "web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running; web-g0 active 1.0.0 Running → web-g0")
		s.Desired.Replicas.Count = 1
		s.Must(s.Upgrade("1.0.0"))
		s.Expect("with one replica", "web-g0 active 1.0.0 Running → web-g0")
	})
}

func TestEndpointMovesToAnotherAddress(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Endpoint = &app.Endpoint{ListenAddress: "10.99.1.2", Ports: s.Desired.Endpoint.Ports}
		s.Must(s.Upgrade("1.0.0"))
		if _, still := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); still {
			t.Error("the old endpoint still exists")
		}
		if _, there := s.Server.Forward(incustest.DefaultNetwork, "10.99.1.2"); !there {
			t.Error("the new endpoint does not exist")
		}
	})
}

func TestOldEndpointWorksUntilRolloutIsComplete(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Desired.Endpoint = nil
		s.Desired.App.Floating = &renderer.Floating{Address: rollouttest.Listen + "/24", Interface: "eth0", Router: 51}
		healthy := s.Health
		s.Health = func(instance, version string, age time.Duration) error {
			if instance == "web-1-g1" {
				return errors.New("connection refused")
			}
			return healthy(instance, version, age)
		}
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused") // after the first replica's promotion
		s.Health = healthy
		if forward, ok := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); !ok || forward.Ports[0].TargetAddress != s.Server.Address("web-0-g0") {
			t.Errorf("after the rollback the old endpoint is %+v, want it to point to web-0-g0", forward)
		}
		if _, err := s.Upgrade("1.1.0"); err != nil { // the simulation reports instances that stop while the endpoint points to them
			t.Fatal(err)
		}
		if _, still := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); still {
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
			_, err := s.Create()
			return err
		}, inventory.ErrExists, "an App of this name already exists: web-0-g0, web-1-g0"},
		"another forward with the same address": {func(s *sim) error {
			return s.Incus.CreateNetworkForward(ctx, incustest.DefaultNetwork, incus.NetworkForward{ListenAddress: rollouttest.Listen})
		}, inventory.ErrRefused, "the listen address 10.99.1.1 on network \"incusbr0\" is used by another forward"},
		"the network's broadcast address": {func(s *sim) error {
			s.Desired.Endpoint.ListenAddress = "10.99.0.255"
			return nil
		}, inventory.ErrRefused, "broadcast address of network"},
		"a missing network": {func(s *sim) error {
			s.Desired.App.Network = "home-lan"
			return nil
		}, inventory.ErrRefused, `network "home-lan" does not exist`},
		"a missing storage pool": {func(s *sim) error {
			s.Desired.App.StoragePool = "fast"
			return nil
		}, inventory.ErrRefused, `storage pool "fast" does not exist`},
		"a missing profile": {func(s *sim) error {
			s.Desired.App.Profiles = []string{"default", "web"}
			return nil
		}, inventory.ErrRefused, `profile "web" does not exist`},
		"an outdated plan": {func(s *sim) error {
			s.Desired.Expected.Instances = map[string]string{"0": "web-0-g4"}
			return nil
		}, rollout.ErrStale, `for replica "0", the plan shows instance "web-0-g4"`},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, s *sim) {
				must(t, tc.prepare(s))
				before := s.Server.Count(incustest.Mutating)
				result, err := s.Create()
				if !errors.Is(err, tc.kind) || !strings.Contains(err.Error(), tc.text) {
					t.Errorf("want %q of kind %q, got: %v", tc.text, tc.kind, err)
				}
				if result.Begun {
					t.Error("result.Begun is true, want false")
				}
				if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
					t.Errorf("%d API calls changed something, want none", n)
				}
			})
		})
	}
}

func TestTimeoutErrorContainsLastHealthCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, incustest.WithNetwork("silent", "bridge", ""))
		s.Desired.Endpoint, s.Desired.App.Network = nil, "silent"
		s.Health = func(string, string, time.Duration) error { return errors.New("instance has no address") }
		begin := time.Now()
		_, err := s.Create()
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
		s.Expect("afterwards", " → nothing")
	})
}

func TestFailedCreateIsKeptOnRequest(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.OnFailure = plan.Keep
		s.Desired.App.Image, s.Desired.App.Version = "web/2.0.0", "2.0.0"
		result, err := s.Create()
		if !errors.Is(err, rollout.ErrGate) || len(result.App.Instances()) != 1 {
			t.Errorf("want one instance kept and reported, got %d with: %v", len(result.App.Instances()), err)
		}
		s.Expect("afterwards", "web-g0 candidate 2.0.0 Running → nothing")
	})
}

func TestSecondRunOnSameAppFails(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		release := s.Server.Hold(incustest.To("POST", "/1.0/instances"))
		first := make(chan error, 1)
		go func() {
			_, err := s.Create()
			first <- err
		}()
		synctest.Wait()
		s.Fails(s.Create()).As(lease.ErrHeld)
		release()
		if err := <-first; err != nil {
			t.Error(err)
		}
	})
}

func TestDestroyStopsNothingIfAnInstanceIsProtected(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		must(t, s.Server.Edit("web-1-g0", func(i *incus.Instance) { i.Config["security.protection.delete"] = "true" }))
		s.Fails(s.Destroy(t.Context(), "web", inventory.App{})).As(inventory.ErrRefused)
		s.Expect("afterwards", rollouttest.SimOld)
	})
}

// TestDrainContinuesIfConnectionsAreUnknown simulates an instance whose table of connections is empty and lacks even its header.
// The run must warn that it may have cut off connections.
func TestDrainContinuesIfConnectionsAreUnknown(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.Server.OnRead = func(string, string) []byte { return []byte("\n") }
		result, err := s.Upgrade("1.1.0")
		if warnings := fmt.Sprint(result.Warnings); err != nil || !strings.Contains(warnings, "Connections cut off") || !strings.Contains(warnings, "the instance returned no list of TCP connections") {
			t.Errorf("the upgrade ended with %v and the warnings %s, want only a warning about connections", err, warnings)
		}
	})
}
