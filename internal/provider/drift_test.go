package provider_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestDriftIsShownPlannedAndFixed(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		disturb  func(w *World)
		status   string // of replica 0 after the refresh
		strategy string
		instance string // of replica 0 after the apply
	}{
		"deleted": {
			func(w *World) { w.Incus.Remove("web-0-g0") },
			"missing", "blue-green", "web-0-g1",
		},
		"stopped": {
			func(w *World) {
				w.Edit("web-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped })
			},
			"stopped", "in-place", "web-0-g0",
		},
		"variable edited": {
			func(w *World) {
				w.Edit("web-0-g0", func(i *incus.Instance) { i.Config["environment.LOG"] = "debug" })
			},
			"drifted", "in-place", "web-0-g0",
		},
		"limit added": {
			func(w *World) {
				w.Edit("web-0-g0", func(i *incus.Instance) { i.Config["limits.memory"] = "1MiB" })
			},
			"drifted", "in-place", "web-0-g0",
		},
		"profile removed": {
			func(w *World) { w.Edit("web-0-g0", func(i *incus.Instance) { i.Profiles = nil }) },
			"drifted", "in-place", "web-0-g0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			r.MustApply(Web())
			one.disturb(w)
			if _, there := w.Incus.Instance("web-0-g0"); there {
				w.Edit("web-0-g0", func(i *incus.Instance) { i.Config["user.mine"] = "yes" })
			}
			w.MustNot("refresh", r.Refresh())
			r.Expect("instances.0.status", one.status)
			r.Expect("instances.1.status", "running")
			c := r.Plan(Web())
			c.Expect(t, "instances.0.status", "running")
			c.Expect(t, "instances.0.instance", one.instance)
			c.Expect(t, "instances.1", At(r.State, "instances.1"))
			c.Expect(t, "rollout_plan.strategy", one.strategy)
			c.Expect(t, "image_fingerprint", At(r.State, "image_fingerprint"))
			w.MustNot("fix", r.CarryOut(c))
			r.MustBeSettled(Web())
			if i, _ := w.Incus.Instance(one.instance); one.instance == "web-0-g0" && i.Config["user.mine"] != "yes" {
				t.Error("user.mine, which another client has set, was deleted")
			}
		})
	}
}

func TestPlanNamesManualChangesThatAnApplyUndoes(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{AppType, MachineType} {
		t.Run(kind, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			config := Web(Values{"type": "agent"})
			name := "web-0-g0"
			if kind == MachineType {
				r = w.Machine()
				config = Nas(Probed, Values{"environment": Values{"LOG": "info"}})
				name = "nas"
			}
			r.MustApply(config)
			r.MustBeSettled(config)
			if said := Texts(r.Plan(With(config, "image", "web/1.1.0")).Diagnostics); strings.Contains(said, "outside Terraform") {
				t.Errorf("without a manual change the plan says:\n%s", said)
			}
			w.Edit(name, func(i *incus.Instance) {
				i.Config["environment.LOG"], i.Config["environment.MORE"], i.Config["security.nesting"], i.Config["user.mine"] = "debug", "yes", "true", "yes"
				i.Devices["photos"] = map[string]string{"type": "disk", "pool": "default", "source": "photos", "path": "/photos"}
			})
			w.MustNot("refresh", r.Refresh())
			reset, lost := name+": changes outside Terraform will be reset: environment.LOG", "device photos, environment.MORE, security.nesting"
			for image, want := range map[string]bool{"web/1.0.0": false, "web/1.1.0": true} {
				said := Texts(r.Plan(With(config, "image", image)).Diagnostics)
				if !strings.Contains(said, reset) || strings.Contains(said, lost) != want || strings.Contains(said, "user.mine") {
					t.Errorf("the plan for %s says:\n%s", image, said)
				}
			}
			if said := Texts(r.Plan(With(config, "config", Values{"security.nesting": "true"})).Diagnostics); !strings.Contains(said, "device photos, environment.MORE.") {
				t.Errorf("the plan with security.nesting in config says:\n%s", said)
			}
		})
	}
}

func TestAppIsCreatedAgainIfAllInstancesWereDeleted(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := Web(Values{"endpoint": nil})
	r.MustApply(config)
	w.Incus.Remove("web-0-g0")
	w.Incus.Remove("web-1-g0")
	w.MustNot("refresh", r.Refresh())
	if !r.State.IsNull() {
		t.Errorf("state is %s", r.State)
	}
	r.MustApply(config)
	r.MustBeSettled(config)
}

func TestDeletedEndpointIsCreatedAgain(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.Must(w.Incus.Client(t).DeleteNetworkForward(t.Context(), incustest.DefaultNetwork, "10.99.1.1"))
	w.MustNot("refresh", r.Refresh())
	r.Expect("endpoints", "[]")
	r.MustApply(Web())
	r.MustBeSettled(Web())
	if _, ok := w.Incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); !ok {
		t.Error("the endpoint does not exist")
	}
}

func TestKilledUpdateIsShownAndFinished(t *testing.T) {
	t.Parallel()
	synctest.Test(t, killedUpdateIsShownAndFinished)
}

func killedUpdateIsShownAndFinished(t *testing.T) {
	// The provider is killed right after it has promoted the first of two replicas.
	w, r := served(t)
	to := Web(Values{"image": "web/1.1.0"})
	c := r.Plan(to)
	before := r.State
	w.Incus.Kill(1, incustest.To("PATCH", "/1.0/instances/web-0-g1"), true)
	if !HasError(r.CarryOut(c)) {
		t.Fatal("the apply succeeded although the provider was killed")
	}
	r.State, r.Private = before, nil // the CLI keeps the attributes, but loses the private state
	w.Incus.Revive()
	time.Sleep(2 * time.Minute) // its lock expires
	w.MustNot("refresh", r.Refresh())
	r.Expect("image", "web/1.0.0")
	if got := At(r.State, "instances.0.status"); got == "running" {
		t.Errorf("the partial rollout is not shown: replica 0 is %s", got)
	}
	w.MustNot("plan of the old configuration", r.Plan(Web()).Diagnostics)
	r.MustApply(to)
	r.MustBeSettled(to)
	w.Has("web-0-g1", "web-1-g1")
}

func TestLeftoverCandidateIsShownAndRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, leftoverCandidateIsShownAndRemoved)
}

func leftoverCandidateIsShownAndRemoved(t *testing.T) {
	w, r := served(t)
	to := Web(Values{"image": "web/1.1.0"})
	before, private := r.State, r.Private
	w.Incus.Kill(1, incustest.To("POST", "/1.0/instances"), true)
	r.Apply(to)
	r.State, r.Private = before, private
	w.Incus.Revive()
	time.Sleep(2 * time.Minute) // its lock expires
	w.MustNot("refresh", r.Refresh())
	r.Expect("instances.0.status", "unfinished")
	r.Expect("instances.0.instance", "web-0-g0")
	c := r.Plan(Web()) // the old image is configured again
	c.Expect(t, "rollout_plan.strategy", "in-place")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(Web())
	w.Has("web-0-g0", "web-1-g0")
}

func TestUnreachableReplicaIsKept(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithMembers("alpha", "beta"))
	r := w.App()
	config := Web(Values{"replicas": "per-node", "nodes": []any{"alpha", "beta"}, "endpoint": nil})
	r.MustApply(config)
	beta := At(r.State, "instances.beta.instance")
	w.Incus.OfflineMember("beta")
	w.MustNot("refresh", r.Refresh())
	r.Expect("instances.beta.status", "unreachable")
	if c := r.Plan(config); !c.Empty(r) {
		t.Error("the plan is not empty although the only difference is an unreachable replica")
	}
	config["image"] = "web/1.1.0"
	c := r.Plan(config)
	c.Expect(t, "instances.beta.instance", beta)
	c.Expect(t, "instances.beta.status", "unreachable")
	c.Expect(t, "instances.alpha.instance", "web-alpha-g1")
	w.MustNot("apply", r.CarryOut(c))
	w.Incus.OnlineMember("beta")
	w.MustNot("refresh", r.Refresh())
	r.Expect("instances.beta.status", "drifted")
	c = r.Plan(config)
	c.Expect(t, "instances.beta.instance", "web-beta-g1")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(config)
}

func TestReadErrorKeepsState(t *testing.T) { synctest.Test(t, readErrorKeepsState) }

func readErrorKeepsState(t *testing.T) {
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Web(Values{"endpoint": nil}))
	for name, one := range map[string]struct {
		disturb func()
		summary string
	}{
		"server error": {func() { w.Incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 500, "database is on fire") }, "Incus request failed"},
		"not found":    {func() { w.Incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 404, "not found") }, "Incus request failed"},
		"forbidden":    {func() { w.Incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 403, "not authorized") }, "Not permitted"},
		"unreachable":  {func() { w.Incus.LoseNth(0, incustest.Any) }, "Server is not reachable"},
		"hidden from the list": {func() {
			w.Incus.FailNth(0, incustest.To("GET", "/1.0/instances/*"), 403, "not authorized")
			w.Edit("web-0-g0", func(i *incus.Instance) { i.Config = map[string]string{} })
			w.Edit("web-1-g0", func(i *incus.Instance) { i.Config = map[string]string{} })
		}, "Not permitted"},
	} {
		t.Log(name)
		before := r.State
		one.disturb()
		diagnostics := r.Refresh()
		w.Incus.Revive()
		Says(t, diagnostics, one.summary)
		if !r.State.Equal(before) {
			t.Errorf("state is %s", r.State)
		}
		if name == "server error" {
			Says(t, diagnostics, one.summary, "Try again")
		}
	}
}

func TestRefreshOfFiftyReplicasTakesFourRequests(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := Web(Values{"replicas": 50})
	r.MustApply(config)
	w.Configure(Values{}) // each CLI command starts a new process
	w.Incus.ResetRequests()
	r.MustBeSettled(config)
	if n := w.Incus.Count(incustest.Any); n > 4 {
		for _, request := range w.Incus.Requests() {
			t.Log(request.Method, request.Path, request.Query)
		}
		t.Errorf("refresh and an empty plan took %d requests, want at most 4", n)
	}
}

func TestFirstPlanTakesSevenRequests(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	w.Incus.ResetRequests()
	r.PlanOnce(Web())
	if n := w.Incus.Count(incustest.Any); n > 7 {
		for _, request := range w.Incus.Requests() {
			t.Log(request.Method, request.Path, request.Query)
		}
		t.Errorf("the plan of a new App took %d requests, want at most 7", n)
	}
}

func TestEndpointWithoutInstancesStaysInState(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(r *TestResource){
		"apply":   func(r *TestResource) { r.MustApply(Web()); r.MustBeSettled(Web()) },
		"destroy": func(r *TestResource) {},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			r.MustApply(Web())
			w.Incus.Remove("web-0-g0")
			w.Incus.Remove("web-1-g0")
			w.MustNot("refresh", r.Refresh())
			r.Expect("instances.0.status", "missing")
			then(r)
			w.MustNot("destroy", r.Destroy())
			if _, there := w.Incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); there || len(w.Incus.Names()) > 0 {
				t.Errorf("after the destroy the server has the instances %v; endpoint exists: %t", w.Incus.Names(), there)
			}
		})
	}
}

func TestReplicasShowTheirStoredVersion(t *testing.T) {
	t.Parallel()
	for name, stopped := range map[string]bool{"running": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { replicasShowTheirStoredVersion(t, stopped) })
		})
	}
}

func replicasShowTheirStoredVersion(t *testing.T, stopped bool) {
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Web(Values{"version": "5.0.0"}))
	if stopped {
		w.Edit("web-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped })
		w.MustNot("refresh", r.Refresh())
	}
	to := Web(Values{"version": "6.0.0"})
	r.MustApply(to)
	r.Expect("instances.0.version", "6.0.0")
	r.Expect("instances.0.generation", "0")
	r.MustBeSettled(to)
}
