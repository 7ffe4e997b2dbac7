package rollout_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestProxyFollowsConcurrentRolloutsOfTwoUpstreams(t *testing.T) {
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.MustCreate()
		db := s.Desired
		db.App.Name, db.Endpoint = "db", nil
		s.Must(s.Apply(t.Context(), rollouttest.ToCreate(db)))
		s.MustProxy(s.Proxy("proxy", "db", "web"))
		ended := make(chan error)
		go func() {
			_, err := s.Upgrade("1.1.0")
			ended <- err
		}()
		go func() {
			next := db
			next.App.Image, next.App.Version = "web/1.1.0", "1.1.0"
			_, err := s.Apply(t.Context(), rollouttest.ToUpdate(next))
			ended <- err
		}()
		go func() {
			w := s.Proxy("proxy", "db", "web")
			former := w
			w.Prior.Config, w.App.Params = &former.DesiredState, renderer.Params{"balance": "leastconn", "weight": int64(1)}
			_, err := s.ApplyProxy(w, false)
			ended <- err
		}()
		for range 3 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		s.CheckProxies("after all three runs")
		if got := s.Loaded["proxy-1-g0"]; !strings.HasPrefix(got, "balance leastconn\n") {
			t.Errorf("the proxy has loaded %q, want the changed balance too", got)
		}
	})
}

func TestProxyAndUpstreamAreReplacedAtTheSameTime(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		ended := make(chan error)
		go func() {
			_, err := s.Upgrade("1.1.0")
			ended <- err
		}()
		go func() {
			w := s.Proxy("proxy", "web")
			w.App.Image, w.App.Version = "web/1.1.0", "1.1.0"
			_, err := s.ApplyProxy(w, false)
			ended <- err
		}()
		for range 2 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
		if got := s.Serving(); !slices.Equal(got, []string{"proxy-0-g1", "proxy-1-g1"}) {
			t.Errorf("the serving proxies are %v, want the new ones", got)
		}
		s.CheckProxies("after both runs")
	})
}

func TestProxyUpdateIsRepeatedAfterConcurrentChange(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		edited := false
		s.Rejects = func(instance, _ string) error {
			if instance == "proxy-0-g0" && !edited {
				edited = true
				return s.Server.Edit(instance, func(i *incus.Instance) { i.Config["user.note"] = "from another process" })
			}
			return nil
		}
		s.Must(s.Upgrade("1.1.0"))
		s.CheckProxies("afterwards")
		if i, _ := s.Server.Instance("proxy-0-g0"); i.Config["user.note"] == "" {
			t.Error("the other process's change was overwritten")
		}
	})
}

func TestReloadWithoutTagIsRolledBack(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Server.FailNth(1, func(r incustest.Request) bool {
			return r.Method == http.MethodPatch && strings.Contains(string(r.Body), app.KeyUpstreams)
		}, 500, "disk full")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "disk full")
		s.Expect("afterwards", rollouttest.SimOld)
		s.CheckProxies("afterwards")
	})
}

// A run is killed after it has switched a proxy to the new instance and before it tags the proxy. The next run fails before it
// updates any proxy.
func TestNextRunUndoesReloadWithoutTag(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		s.Server.Kill(1, func(r incustest.Request) bool {
			return r.Method == http.MethodPatch && strings.Contains(string(r.Body), app.KeyUpstreams)
		}, false)
		s.Killed(s.Upgrade("1.1.0"))
		s.Unhealthy("web-1-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "connection refused")
		s.Expect("afterwards", rollouttest.SimOld)
		s.CheckProxies("afterwards")
	})
}

// Another process updates the same proxy between two API calls of this run.
func TestTwoProcessesCanUpdateOneProxy(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		once := false
		s.Rejects = func(instance, content string) error {
			if instance != "proxy-0-g0" || once {
				return nil
			}
			once = true
			// The other process has already reloaded the proxy. Now it sets the proxy's tags before this run does.
			return s.Server.Edit(instance, func(i *incus.Instance) {
				i.Config[app.KeyUpstreams] = i.Config[app.KeyLoading]
				delete(i.Config, app.KeyLoading)
			})
		}
		files := incustest.To("POST", "/1.0/instances/proxy-0-g0/files")
		before := s.Server.Count(files)
		s.Must(s.Upgrade("1.1.0"))
		if reloads := s.Server.Count(files) - before; reloads != 3 {
			t.Errorf("the proxy got its file %d times, want 3: once for each replica, and once because the other process's tags don't match the loaded file", reloads)
		}
		s.CheckProxies("afterwards")
	})
}

func TestNextRunRepairsReloadOfKilledRun(t *testing.T) {
	for name, next := range map[string]func(s *sim) error{
		"run of the upstream": func(s *sim) error {
			_, err := s.Upgrade("1.1.0")
			return err
		},
		"run of the proxy, then of the upstream": func(s *sim) error {
			_, err := s.ApplyProxy(s.Proxy("proxy", "web"), false)
			if err == nil {
				_, err = s.Upgrade("1.1.0")
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withProxies(t, func(t *testing.T, s *sim) {
				s.Server.Kill(1, func(r incustest.Request) bool {
					return r.Method == http.MethodPatch && strings.Contains(string(r.Body), app.KeyUpstreams)
				}, false)
				s.Killed(s.Upgrade("1.1.0"))
				must(t, next(s))
				s.CheckProxies("after the next run")
			})
		})
	}
}

func TestWarningNamesProxiesOnOfflineNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2, incustest.WithMembers("m1", "m2", "m3"))
		s.Desired.Endpoint, s.Desired.Node = nil, "m1"
		s.MustCreate()
		w := s.Proxy("proxy", "web")
		w.Node, w.Replicas, w.Nodes = "", app.Replicas{PerNode: true}, []string{"m2", "m3"}
		s.MustProxy(w)
		s.Server.OfflineMember("m3")
		result := s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(s.To("1.1.0"))))
		if !warned(result, "instance proxy-m3-g0, because its node is offline") {
			t.Errorf("the warnings are %q, want one about proxy-m3-g0", result.Warnings)
		}
		if got := s.UsedBy("proxy-m2-g0"); !slices.Equal(got, []string{"web-0-g1", "web-1-g1"}) {
			t.Errorf("the proxy on the online node routes to %v, want the new replicas", got)
		}
	})
}

func TestProxiesKeepReplicasOnOfflineNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2, incustest.WithMembers("m1", "m2"))
		s.Desired.Endpoint = nil
		s.Desired.Replicas = app.Replicas{PerNode: true}
		s.Desired.Nodes = []string{"m1", "m2"}
		s.MustCreate()
		w := s.Proxy("proxy", "web")
		w.Node = "m1"
		s.MustProxy(w)
		s.Server.OfflineMember("m2")
		o, err := s.Observe(t.Context(), "proxy", inventory.App{})
		must(t, err)
		if got := o.Replicas["0"].Active.Stale; len(got) > 0 {
			t.Errorf("stale upstreams are %v, want none, because the replica on the offline node may still run", got)
		}
	})
}

// A user has deleted or damaged the tag that lists a proxy's upstream instances. The tag with the names of the upstreams still
// exists.
func TestProxyWithDamagedTagIsUpdatedOrReported(t *testing.T) {
	for name, tag := range map[string]string{"deleted": "", "damaged": "{"} {
		t.Run(name, func(t *testing.T) {
			withProxies(t, func(t *testing.T, s *sim) {
				err := s.Server.Edit("proxy-1-g0", func(i *incus.Instance) {
					if i.Config[app.KeyUpstreams] = tag; tag == "" {
						delete(i.Config, app.KeyUpstreams)
					}
				})
				must(t, err)
				result, err := s.Upgrade("1.1.0")
				reported := err != nil && strings.Contains(err.Error(), "proxy-1-g0")
				for _, w := range result.Warnings {
					reported = reported || strings.Contains(w.Text, "proxy-1-g0")
				}
				if !reported && len(s.Violations) > 0 {
					t.Errorf("neither the error (%v) nor a warning names the proxy, which routes to %v", err, s.UsedBy("proxy-1-g0"))
				}
			})
		})
	}
}

// While this run creates a proxy instance, another process updates the upstream and writes the new addresses to that instance. This run
// then overwrites them with outdated addresses.
func TestProxyCreatedDuringUpstreamUpdateUsesCurrentReplicas(t *testing.T) {
	withProxies(t, func(t *testing.T, s *sim) {
		other := *s.Engine
		other.Locks = &rollout.Locks{} // another process
		pushes := func(r incustest.Request) bool {
			return r.Method == http.MethodPost && r.Path == "/1.0/instances/proxy-0-g1/files"
		}
		s.Server.Meanwhile(1, pushes, func(context.Context) bool {
			if _, err := other.Apply(t.Context(), rollouttest.ToUpdate(s.To("1.1.0"))); err != nil {
				t.Error(err)
			}
			return true
		})
		w := s.Proxy("proxy", "web")
		w.App.Image, w.App.Version = "web/1.1.0", "1.1.0"
		s.Must(s.ApplyProxy(w, false))
		if got := s.Serving(); !slices.Contains(got, "proxy-0-g1") {
			t.Fatalf("the serving proxies are %v, want the new ones", got)
		}
		s.CheckProxies("after both runs")
		result, err := s.ApplyProxy(w, false)
		if err != nil || !result.Plan.Empty() {
			t.Errorf("the proxy's next plan is %v (%v), want none", result.Plan.Describe(), err)
		}
		s.CheckProxies("after the next apply")
	})
}
