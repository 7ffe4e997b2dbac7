package rollout_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// withProxies runs a test on an App with two replicas that is the upstream of two proxies.
func withProxies(t *testing.T, test func(t *testing.T, s *sim)) {
	t.Helper()
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MustProxy(s.Proxy("proxy", "web"))
		test(t, s)
	})
}

// followedScenarios returns scenarios of an App that is the upstream of proxies.
func followedScenarios() []scenario {
	ready := func(proxies int) func(s *sim) {
		return func(s *sim) {
			s.MustCreate()
			w := s.Proxy("proxy", "web")
			w.Replicas.Count, w.App.Replicas = proxies, proxies
			s.MustProxy(w)
		}
	}
	exclusive := func(s *sim) {
		s.Exclusive()
		ready(1)(s)
	}
	return []scenario{
		{"upgrade with proxies", ready(2), upgradeTo("1.1.0"), thenTo("1.1.0"), rollouttest.SimNew},
		{"failing upgrade with a proxy, then back to the old version", ready(1), upgradeTo("2.0.0"), thenTo("1.0.0"), rollouttest.SimOld},
		{"upgrade of an exclusive App with a proxy", exclusive, upgradeTo("1.1.0"), thenTo("1.1.0"), "web active 1.1.0 Running → nothing"},
	}
}

func TestNewProxyUsesReplicasOfItsUpstream(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.CheckProxies("after its creation")
		if got := s.UsedBy("proxy-1-g0"); !slices.Equal(got, []string{"web-0-g0", "web-1-g0"}) {
			t.Errorf("the proxy routes to %v, want both replicas", got)
		}
	})
}

func TestRolloutUpdatesDependentApps(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Must(s.Upgrade("1.1.0"))
		s.CheckProxies("after the rollout")
		for _, proxy := range []string{"proxy-0-g0", "proxy-1-g0"} {
			if got := s.UsedBy(proxy); !slices.Equal(got, []string{"web-0-g1", "web-1-g1"}) {
				t.Errorf("%s routes to %v, want the new replicas", proxy, got)
			}
		}
		if result, err := s.ApplyProxy(s.Proxy("proxy", "web"), false); err != nil || !result.Plan.Empty() {
			t.Errorf("the proxy's own plan is %v (%v), want none", result.Plan.Describe(), err)
		}
	})
}

func TestProxiesStopUsingReplicasBeforeTheyAreDrained(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Scaled(1)
		drained := false
		s.Server.OnRead = func(instance, _ string) []byte {
			if drained = true; slices.Contains(s.UsedBy("proxy-0-g0"), instance) {
				t.Errorf("%s is drained while a proxy uses it", instance)
			}
			return nil
		}
		if _, err := s.Upgrade("1.0.0"); err != nil || !drained {
			t.Fatal("want a drain of web-1-g0 without an error, got:", err)
		}
		s.Expect("afterwards", "web-0-g0 active 1.0.0 Running → web-0-g0")
		s.CheckProxies("afterwards")
		s.Scaled(3)
		s.Must(s.Upgrade("1.0.0"))
		s.CheckProxies("with more replicas than before")
	})
}

func TestProxyFollowsInstanceThroughUpdates(t *testing.T) {
	for name, prepare := range map[string]func(*sim){"without exclusive resources": (*sim).Machine, "with a volume and an address": (*sim).ExclusiveMachine} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				prepare(s)
				s.MustCreate()
				s.MustProxy(s.Proxy("proxy", "web"))
				s.CheckProxies("before")
				s.Must(s.Upgrade("1.1.0"))
				s.CheckProxies("after an upgrade")
				s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
				s.CheckProxies("after a failed upgrade")
			})
		})
	}
}

func TestFailedRolloutSwitchesProxiesBack(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Fails(s.Upgrade("2.0.0")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		s.CheckProxies("after the rollback")
		s.Expect("after the rollback", rollouttest.SimOld)
	})
}

func TestUpdateRollsBackIfProxyRejectsNewReplicas(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Rejects = func(instance, content string) error {
			if instance == "proxy-1-g0" && strings.Contains(content, "web-1-g1") {
				return errors.New("[ALERT] no such server")
			}
			return nil
		}
		_, err := s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) {
			t.Errorf("want a rollback, got: %v", err)
		}
		for _, part := range []string{`App "proxy"`, `App "web"`, "proxy-1-g0", "[ALERT] no such server"} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("the error does not contain %q: %v", part, err)
			}
		}
		s.Expect("afterwards", rollouttest.SimOld)
		s.CheckProxies("afterwards")
	})
}

func TestUpdateRollsBackIfItMakesProxyUnhealthy(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.LoadedHealth = func(_, content string) error {
			if strings.Contains(content, "web-0-g1") {
				return errors.New("503 Service Unavailable")
			}
			return nil
		}
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "503 Service Unavailable")
		s.Expect("afterwards", rollouttest.SimOld)
		s.CheckProxies("afterwards")
	})
}

func TestUpdateSucceedsIfProxyWasUnhealthyBefore(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.LoadedHealth = func(string, string) error { return errors.New("connection refused") }
		s.Must(s.Upgrade("1.1.0"))
		s.CheckProxies("afterwards")
	})
}

func TestStoppedProxyUsesNewReplicasAfterItsStart(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.stop("proxy-0-g0")
		s.Must(s.Upgrade("1.1.0"))
		if content, _, _ := s.Server.File("proxy-0-g0", rollouttest.ProxyFile); !strings.Contains(string(content), "web-0-g1") {
			t.Errorf("the stopped proxy's file is %q, want the new replicas in it", content)
		}
		s.Must(s.ApplyProxy(s.Proxy("proxy", "web"), false))
		s.CheckProxies("after the proxy's own run")
	})
}

func TestManualChangeOfUpstreamReplicasIsDrift(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.stop("web-1-g0")
		w := s.Proxy("proxy", "web")
		o, err := s.Observe(t.Context(), "proxy", inventory.App{})
		must(t, err)
		if got := o.Replicas["0"].Active.Stale; !slices.Equal(got, []string{"web"}) {
			t.Errorf("stale upstreams are %v, want web", got)
		}
		result, err := s.ApplyProxy(w, false)
		if err != nil || result.Plan.Strategy != plan.InPlace {
			t.Errorf("the strategy is %s (%v), want in-place", result.Plan.Strategy, err)
		}
		if reasons := result.Plan.Tasks[0].Reasons; !slices.Equal(reasons, []string{"replicas of upstream web changed"}) {
			t.Errorf("the reasons are %v, want the changed replicas", reasons)
		}
		if got := s.UsedBy("proxy-0-g0"); !slices.Equal(got, []string{"web-0-g0"}) {
			t.Errorf("the proxy routes to %v, want only the running replica", got)
		}
		// The upstream's next run starts the replica and updates the proxies.
		s.Must(s.Upgrade("1.0.0"))
		s.CheckProxies("after the replica was started again")
	})
}

func TestMissingUpstreamIsRefused(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		before := s.Server.Count(incustest.Mutating)
		s.Fails(s.ApplyProxy(s.Proxy("proxy", "web"), true)).As(inventory.ErrRefused, `upstream web is App "web", which does not exist in project "default"`)
		if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
			t.Errorf("%d API calls changed something, want none", n)
		}
	})
}

func TestUpstreamOfWrongTypeIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Type, s.Desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.MustCreate()
		s.Fails(s.ApplyProxy(s.Proxy("proxy", "web"), true)).As(inventory.ErrRefused, "its type is reloadable, not fake or quorum")
	})
}

func TestUpstreamCycleIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreate()
		s.MustProxy(s.Proxy("one", "web"))
		tag := func(instance, upstreams string) {
			must(t, s.Server.Edit(instance, func(i *incus.Instance) {
				i.Config[app.KeyUses], i.Config[app.KeyType] = upstreams, "fake"
			}))
		}
		tag("one-0-g0", "x=two")
		s.Fails(s.ApplyProxy(s.Proxy("two", "one"), true)).As(inventory.ErrRefused, "two → one → two")
	})
}

func TestProxyParameterForUpstreamsIsUpdatedInPlace(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		w := s.Proxy("proxy", "web")
		former := w
		w.Prior.Config, w.App.Params = &former.DesiredState, renderer.Params{"balance": "roundrobin", "weight": int64(7)}
		result, err := s.ApplyProxy(w, false)
		if err != nil || result.Plan.Strategy != plan.InPlace {
			t.Fatalf("the strategy is %s (%v), want in-place", result.Plan.Strategy, err)
		}
		s.Must(s.Upgrade("1.1.0"))
		if got := s.Loaded["proxy-0-g0"]; !strings.Contains(got, "web-0-g1") || strings.Count(got, "weight 7") != 2 {
			t.Errorf("after the upstream's rollout the proxy uses %q, want new replicas with the new parameter", got)
		}
	})
}

// A new proxy instance is still starting, and rejects the new addresses of its upstream. The upstream's run must succeed anyway. The
// proxy's own run must update the instance before promoting it.
func TestCandidateIsUpdatedBeforeItServes(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		var early atomic.Bool
		early.Store(true)
		s.LoadedHealth = func(instance, _ string) error {
			if strings.HasSuffix(instance, "-g1") && early.Load() {
				return errors.New("still starting")
			}
			return nil
		}
		s.Rejects = func(instance, _ string) error { return s.LoadedHealth(instance, "") }
		ended := make(chan error, 1)
		go func() {
			w := s.Proxy("proxy", "web")
			w.App.Image, w.App.Version, w.Rollout.HealthyDeadline = "web/1.1.0", "1.1.0", 5*time.Minute
			_, err := s.ApplyProxy(w, false)
			ended <- err
		}()
		time.Sleep(10 * time.Second)
		if i, _ := s.Server.Instance("proxy-0-g1"); !i.Running() {
			t.Fatal("the candidate proxy-0-g1 is not running")
		}
		s.Must(s.Upgrade("1.1.0"))
		early.Store(false)
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if got := s.Serving(); !slices.Equal(got, []string{"proxy-0-g1", "proxy-1-g1"}) {
			t.Errorf("the serving proxies are %v, want the new ones", got)
		}
		s.CheckProxies("afterwards")
	})
}

// During the rollback of a replica, proxies must use its new instance until the old instance serves again, even if
// another upstream is updated at that time.
func TestNewInstanceServesUntilRollbackIsComplete(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		db := s.Desired
		db.App.Name, db.Endpoint = "db", nil
		s.Must(s.Apply(t.Context(), rollouttest.ToCreate(db)))
		s.MustProxy(s.Proxy("proxy", "db", "web"))
		s.Health = func(instance, version string, age time.Duration) error {
			if instance == "web-1-g1" || instance == "web-0-g0" && age < 15*time.Second {
				return errors.New("connection refused")
			}
			return nil
		}
		var reloads atomic.Int32
		s.Rejects = func(instance, content string) error {
			if reloads.Add(1); strings.Count(content, "web ") != 2 {
				t.Errorf("%s got the file\n%s\nwant two replicas of web", instance, content)
			}
			return nil
		}
		ended := make(chan error, 1)
		go func() {
			_, err := s.Upgrade("1.1.0")
			ended <- err
		}()
		for _, running := range []bool{false, true} { // wait until the old instance was stopped by the update and started by the rollback
			for s.runs("web-0-g0") != running {
				time.Sleep(100 * time.Millisecond)
			}
		}
		before := reloads.Load()
		next := db
		next.App.Image, next.App.Version = "web/1.1.0", "1.1.0"
		s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(next)))
		s.Fails(rollout.Result{}, <-ended).As(rollout.ErrRolledBack, "web-1-g1", "not ready")
		if n := reloads.Load() - before; n < 4 {
			t.Errorf("the proxies were reloaded only %d times during the rollback of web, want at least 4", n)
		}
		s.CheckProxies("afterwards")
	})
}

func TestDestroyedUpstreamIsRemovedFromProxies(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		result := s.Must(s.Destroy(t.Context(), "web", inventory.App{}))
		if !warned(result, `App "proxy" still uses this App as upstream web.`) {
			t.Errorf("the warnings are %q, want one about App proxy", result.Warnings)
		}
		s.CheckProxies("after the destroy")
		s.MustCreate()
		s.CheckProxies("after the upstream was created again")
	})
}

func (s *sim) runs(name string) bool {
	i, ok := s.Server.Instance(name)
	return ok && i.Running()
}

func (s *sim) stop(name string) {
	s.T.Helper()
	must(s.T, s.Server.Edit(name, func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 }))
}

func warned(r rollout.Result, text string) bool {
	return slices.ContainsFunc(r.Warnings, func(w app.Warning) bool { return strings.Contains(w.Text, text) })
}
