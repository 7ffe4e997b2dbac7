package provider_test

import (
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// edit changes an instance outside of Terraform.
func (w *world) edit(name string, change func(*incus.Instance)) {
	w.t.Helper()
	w.must(w.incus.Edit(name, change))
}

func TestDriftIsShownPlannedAndFixed(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		disturb  func(w *world)
		status   string // of replica 0 after the refresh
		strategy string
		instance string // of replica 0 after the apply
	}{
		"deleted": {
			func(w *world) { w.incus.Remove("web-0-g0") },
			"missing", "blue-green", "web-0-g1",
		},
		"stopped": {
			func(w *world) {
				w.edit("web-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped })
			},
			"stopped", "in-place", "web-0-g0",
		},
		"variable edited": {
			func(w *world) {
				w.edit("web-0-g0", func(i *incus.Instance) { i.Config["environment.LOG"] = "debug" })
			},
			"drifted", "in-place", "web-0-g0",
		},
		"limit added": {
			func(w *world) {
				w.edit("web-0-g0", func(i *incus.Instance) { i.Config["limits.memory"] = "1MiB" })
			},
			"drifted", "in-place", "web-0-g0",
		},
		"profile removed": {
			func(w *world) { w.edit("web-0-g0", func(i *incus.Instance) { i.Profiles = nil }) },
			"drifted", "in-place", "web-0-g0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.app()
			r.mustApply(web())
			one.disturb(w)
			if _, there := w.incus.Instance("web-0-g0"); there {
				w.edit("web-0-g0", func(i *incus.Instance) { i.Config["user.mine"] = "yes" })
			}
			w.mustNot("refresh", r.refresh())
			r.expect("instances.0.status", one.status)
			r.expect("instances.1.status", "running")
			c := r.plan(web())
			c.expect(t, "instances.0.status", "running")
			c.expect(t, "instances.0.instance", one.instance)
			c.expect(t, "instances.1", at(r.state, "instances.1"))
			c.expect(t, "rollout_plan.strategy", one.strategy)
			c.expect(t, "image_fingerprint", at(r.state, "image_fingerprint"))
			w.mustNot("fix", r.carryOut(c))
			r.mustBeSettled(web())
			if i, _ := w.incus.Instance(one.instance); one.instance == "web-0-g0" && i.Config["user.mine"] != "yes" {
				t.Error("user.mine, which another client has set, was deleted")
			}
		})
	}
}

func TestPlanNamesManualChangesThatAnApplyUndoes(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{appType, machineType} {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t)
			r, config, name := w.app(), web(values{"type": "agent"}), "web-0-g0"
			if kind == machineType {
				r, config, name = w.machine(), nas(probed, values{"environment": values{"LOG": "info"}}), "nas"
			}
			r.mustApply(config)
			r.mustBeSettled(config)
			if said := texts(r.plan(with(config, "image", "web/1.1.0")).diagnostics); strings.Contains(said, "outside Terraform") {
				t.Errorf("without a manual change the plan says:\n%s", said)
			}
			w.edit(name, func(i *incus.Instance) {
				i.Config["environment.LOG"], i.Config["environment.MORE"], i.Config["security.nesting"], i.Config["user.mine"] = "debug", "yes", "true", "yes"
				i.Devices["photos"] = map[string]string{"type": "disk", "pool": "default", "source": "photos", "path": "/photos"}
			})
			w.mustNot("refresh", r.refresh())
			reset, lost := name+": changes outside Terraform will be reset: environment.LOG", "device photos, environment.MORE, security.nesting"
			for image, want := range map[string]bool{"web/1.0.0": false, "web/1.1.0": true} {
				said := texts(r.plan(with(config, "image", image)).diagnostics)
				if !strings.Contains(said, reset) || strings.Contains(said, lost) != want || strings.Contains(said, "user.mine") {
					t.Errorf("the plan for %s says:\n%s", image, said)
				}
			}
			if said := texts(r.plan(with(config, "config", values{"security.nesting": "true"})).diagnostics); !strings.Contains(said, "device photos, environment.MORE.") {
				t.Errorf("the plan with security.nesting in config says:\n%s", said)
			}
		})
	}
}

// with returns a configuration with one changed argument.
func with(config values, argument string, value any) values {
	changed := maps.Clone(config)
	changed[argument] = value
	return changed
}

func TestAppIsCreatedAgainIfAllInstancesWereDeleted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	config := web(values{"endpoint": nil})
	r.mustApply(config)
	w.incus.Remove("web-0-g0")
	w.incus.Remove("web-1-g0")
	w.mustNot("refresh", r.refresh())
	if !r.state.IsNull() {
		t.Errorf("state is %s", r.state)
	}
	r.mustApply(config)
	r.mustBeSettled(config)
}

func TestDeletedEndpointIsCreatedAgain(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.must(w.incus.Client(t).DeleteNetworkForward(t.Context(), incustest.DefaultNetwork, "10.99.1.1"))
	w.mustNot("refresh", r.refresh())
	r.expect("endpoints", "[]")
	r.mustApply(web())
	r.mustBeSettled(web())
	if _, ok := w.incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); !ok {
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
	to := web(values{"image": "web/1.1.0"})
	c := r.plan(to)
	before := r.state
	w.incus.Kill(1, incustest.To("PATCH", "/1.0/instances/web-0-g1"), true)
	if !hasError(r.carryOut(c)) {
		t.Fatal("the apply succeeded although the provider was killed")
	}
	r.state, r.private = before, nil // the CLI keeps the attributes, but loses the private state
	w.incus.Revive()
	time.Sleep(2 * time.Minute) // its lock expires
	w.mustNot("refresh", r.refresh())
	r.expect("image", "web/1.0.0")
	if got := at(r.state, "instances.0.status"); got == "running" {
		t.Errorf("the partial rollout is not shown: replica 0 is %s", got)
	}
	w.mustNot("plan of the old configuration", r.plan(web()).diagnostics)
	r.mustApply(to)
	r.mustBeSettled(to)
	w.has("web-0-g1", "web-1-g1")
}

func TestLeftoverCandidateIsShownAndRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, leftoverCandidateIsShownAndRemoved)
}

func leftoverCandidateIsShownAndRemoved(t *testing.T) {
	w, r := served(t)
	to := web(values{"image": "web/1.1.0"})
	before, private := r.state, r.private
	w.incus.Kill(1, incustest.To("POST", "/1.0/instances"), true)
	r.apply(to)
	r.state, r.private = before, private
	w.incus.Revive()
	time.Sleep(2 * time.Minute) // its lock expires
	w.mustNot("refresh", r.refresh())
	r.expect("instances.0.status", "unfinished")
	r.expect("instances.0.instance", "web-0-g0")
	c := r.plan(web()) // the old image is configured again
	c.expect(t, "rollout_plan.strategy", "in-place")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(web())
	w.has("web-0-g0", "web-1-g0")
}

func TestUnreachableReplicaIsKept(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithMembers("alpha", "beta"))
	r := w.app()
	config := web(values{"replicas": "per-node", "nodes": []any{"alpha", "beta"}, "endpoint": nil})
	r.mustApply(config)
	beta := at(r.state, "instances.beta.instance")
	w.incus.OfflineMember("beta")
	w.mustNot("refresh", r.refresh())
	r.expect("instances.beta.status", "unreachable")
	if c := r.plan(config); !c.empty(r) {
		t.Error("the plan is not empty although the only difference is an unreachable replica")
	}
	config["image"] = "web/1.1.0"
	c := r.plan(config)
	c.expect(t, "instances.beta.instance", beta)
	c.expect(t, "instances.beta.status", "unreachable")
	c.expect(t, "instances.alpha.instance", "web-alpha-g1")
	w.mustNot("apply", r.carryOut(c))
	w.incus.OnlineMember("beta")
	w.mustNot("refresh", r.refresh())
	r.expect("instances.beta.status", "drifted")
	c = r.plan(config)
	c.expect(t, "instances.beta.instance", "web-beta-g1")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(config)
}

func TestReadErrorKeepsState(t *testing.T) { synctest.Test(t, readErrorKeepsState) }

func readErrorKeepsState(t *testing.T) {
	w := newWorld(t)
	r := w.app()
	r.mustApply(web(values{"endpoint": nil}))
	for name, one := range map[string]struct {
		disturb func()
		summary string
	}{
		"server error": {func() { w.incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 500, "database is on fire") }, "Incus request failed"},
		"not found":    {func() { w.incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 404, "not found") }, "Incus request failed"},
		"forbidden":    {func() { w.incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 403, "not authorized") }, "Not permitted"},
		"unreachable":  {func() { w.incus.LoseNth(0, incustest.Any) }, "Server is not reachable"},
		"hidden from the list": {func() {
			w.incus.FailNth(0, incustest.To("GET", "/1.0/instances/*"), 403, "not authorized")
			w.edit("web-0-g0", func(i *incus.Instance) { i.Config = map[string]string{} })
			w.edit("web-1-g0", func(i *incus.Instance) { i.Config = map[string]string{} })
		}, "Not permitted"},
	} {
		t.Log(name)
		before := r.state
		one.disturb()
		diagnostics := r.refresh()
		w.incus.Revive()
		says(t, diagnostics, one.summary)
		if !r.state.Equal(before) {
			t.Errorf("state is %s", r.state)
		}
		if name == "server error" {
			says(t, diagnostics, one.summary, "Try again")
		}
	}
}

func TestRefreshOfFiftyReplicasTakesFourRequests(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	config := web(values{"replicas": 50})
	r.mustApply(config)
	w.configure(values{}) // each CLI command starts a new process
	w.incus.ResetRequests()
	r.mustBeSettled(config)
	if n := w.incus.Count(incustest.Any); n > 4 {
		for _, request := range w.incus.Requests() {
			t.Log(request.Method, request.Path, request.Query)
		}
		t.Errorf("refresh and an empty plan took %d requests, want at most 4", n)
	}
}

func TestFirstPlanTakesSevenRequests(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	w.incus.ResetRequests()
	r.planOnce(web())
	if n := w.incus.Count(incustest.Any); n > 7 {
		for _, request := range w.incus.Requests() {
			t.Log(request.Method, request.Path, request.Query)
		}
		t.Errorf("the plan of a new App took %d requests, want at most 7", n)
	}
}

func TestEndpointWithoutInstancesStaysInState(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(r *testResource){
		"apply":   func(r *testResource) { r.mustApply(web()); r.mustBeSettled(web()) },
		"destroy": func(r *testResource) {},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			r := w.app()
			r.mustApply(web())
			w.incus.Remove("web-0-g0")
			w.incus.Remove("web-1-g0")
			w.mustNot("refresh", r.refresh())
			r.expect("instances.0.status", "missing")
			then(r)
			w.mustNot("destroy", r.destroy())
			if _, there := w.incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); there || len(w.incus.Names()) > 0 {
				t.Errorf("after the destroy the server has the instances %v; endpoint exists: %t", w.incus.Names(), there)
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
	w := newWorld(t)
	r := w.app()
	r.mustApply(web(values{"version": "5.0.0"}))
	if stopped {
		w.edit("web-0-g0", func(i *incus.Instance) { i.Status = incus.StatusStopped })
		w.mustNot("refresh", r.refresh())
	}
	to := web(values{"version": "6.0.0"})
	r.mustApply(to)
	r.expect("instances.0.version", "6.0.0")
	r.expect("instances.0.generation", "0")
	r.mustBeSettled(to)
}
