package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestCreateMatchesItsPlan(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	c := r.Plan(Web())
	w.MustNot("plan", c.Diagnostics)
	for path, want := range map[string]string{
		"id": "default/web", "class": "stateless", "version": "1.0.0", "endpoints": "[tcp://10.99.1.1:80]",
		"deployment_mode": "?", "image_fingerprint": "?",
		"instances.0":           "{generation=0 instance=web-0-g0 ipv4=? ipv6=? node=? status=running version=1.0.0}",
		"rollout_plan.change":   "create",
		"rollout_plan.strategy": "create",
		"rollout_plan.from":     "-",
	} {
		c.Expect(t, path, want)
	}
	w.MustNot("apply", r.CarryOut(c))
	w.Has("web-0-g0", "web-1-g0")
	r.Expect("deployment_mode", "standalone")
	r.Expect("instances.0.node", "incustest")
	r.MustBeSettled(Web())
	w.MustNot("destroy", r.Destroy())
	w.Has()
}

func TestUpdateShowsNewGenerationsAndStrategy(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	to := Web(Values{"image": "web/1.1.0"})
	c := r.Plan(to)
	c.Expect(t, "instances.1", "{generation=1 instance=web-1-g1 ipv4=? ipv6=? node=incustest status=running version=1.1.0}")
	c.Expect(t, "rollout_plan.change", "minor")
	c.Expect(t, "rollout_plan.from", "1.0.0")
	c.Expect(t, "rollout_plan.to", "1.1.0")
	c.Expect(t, "endpoints", "[tcp://10.99.1.1:80]")
	c.Expect(t, "id", "default/web")
	c.Expect(t, "image_fingerprint", "?")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("version", "1.1.0")
	r.MustBeSettled(to)
	w.Has("web-0-g1", "web-1-g1")
}

func TestFailedUpgradeKeepsTheOldStateAndTheNextPlan(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	bad := Web(Values{"image": "web/2.0.0-bad"})
	c := r.Plan(bad)
	before := r.State
	Says(t, r.CarryOut(c), "Rolled back", BadVersion, "web-0-g1", "All replicas run as before", "The next plan shows the same change")
	if !r.State.Equal(before) {
		t.Errorf("state is\n%s\nwant\n%s", r.State, before)
	}
	w.MustNot("refresh", r.Refresh())
	if again := r.Plan(bad); !again.Planned.Equal(c.Planned) {
		t.Error("the next plan is not the same")
	}
	r.MustBeSettled(Web())
}

func TestInPlaceChangesKeepEveryComputedValue(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]Values{
		"description": {"description": "the shop"},
		"limits":      {"limits": Values{"memory": "256MiB"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			r.MustApply(Web())
			c := r.Plan(Web(change))
			for _, attribute := range []string{"id", "class", "version", "image_fingerprint", "instances", "endpoints", "deployment_mode"} {
				c.Expect(t, attribute, At(r.State, attribute))
			}
			c.Expect(t, "rollout_plan.strategy", "in-place")
			w.MustNot("apply", r.CarryOut(c))
			r.MustBeSettled(Web(change))
		})
	}
}

func TestSettingsOfTheRolloutChangeNothingElse(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]Values{
		"health interval": {"health": Values{"exec": Values{"command": []any{"healthy"}}, "interval": "1s"}},
		"rollout":         {"rollout": Values{"min_healthy_time": "3s"}},
		"timeouts":        {"timeouts": Values{"create": "3m"}},
		"on_failure":      {"on_failure": "keep"},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			r.MustApply(Web())
			c := r.Plan(Web(change))
			for _, attribute := range []string{"id", "class", "version", "image_fingerprint", "instances", "endpoints", "deployment_mode"} {
				c.Expect(t, attribute, At(r.State, attribute))
			}
			c.Expect(t, "rollout_plan.strategy", "none")
			w.Incus.ResetRequests()
			w.MustNot("apply", r.CarryOut(c))
			// The apply only saves the App's arguments on its first instance, for a later import.
			if n, noted := w.Incus.Count(ChangesObjects), w.Incus.Count(incustest.To("PATCH", "/1.0/instances/web-0-g0")); n != noted || noted != 1 {
				t.Errorf("%d requests changed objects, %d of them the first replica; want only one, for the stored arguments", n, noted)
			}
			r.MustBeSettled(Web(change))
		})
	}
}

func TestScaleOutAndIn(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	before := At(r.State, "instances.0")
	c := r.Plan(Web(Values{"replicas": 3}))
	c.Expect(t, "instances.0", before)
	c.Expect(t, "instances.2.instance", "web-2-g0")
	c.Expect(t, "image_fingerprint", At(r.State, "image_fingerprint"))
	w.MustNot("scale out", r.CarryOut(c))
	r.MustBeSettled(Web(Values{"replicas": 3}))
	c = r.Plan(Web(Values{"replicas": 1}))
	c.Expect(t, "instances.1", "no 1")
	w.MustNot("scale in", r.CarryOut(c))
	r.MustBeSettled(Web(Values{"replicas": 1}))
	w.Has("web-0-g0")
}

func TestAliasOfANewImageChangesNothing(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	pinned := At(r.State, "image_fingerprint")
	w.Incus.AddImage("web/1.0.0", "another build")
	r.MustBeSettled(Web())
	r.MustApply(Web(Values{"replicas": 3}))
	r.Expect("image_fingerprint", pinned)
	if i, _ := w.Incus.Instance("web-2-g0"); i.Config["user.homelab-ops.image"] != pinned {
		t.Errorf("the third replica has the image %s, want %s, like the others", i.Config["user.homelab-ops.image"], pinned)
	}
}

func TestEndpointIsAddedAndRemoved(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	without := Web(Values{"endpoint": nil})
	r.MustApply(without)
	r.Expect("endpoints", "[]")
	r.MustApply(Web())
	if _, ok := w.Incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); !ok {
		t.Error("the endpoint was not created")
	}
	r.MustBeSettled(Web())
	r.MustApply(without)
	if _, ok := w.Incus.Forward(incustest.DefaultNetwork, "10.99.1.1"); ok {
		t.Error("the endpoint still exists")
	}
	r.MustBeSettled(without)
}

func TestStateKeepsTheNotationOfTheConfiguration(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := Web(Values{
		"rollout":  Values{"min_healthy_time": "60s", "healthy_deadline": "0.5h"},
		"files":    Values{"/etc/app.conf": Values{"content": "x", "mode": "0600"}},
		"limits":   Values{"memory": "268435456"},
		"endpoint": Values{"listen_address": "::ffff:10.99.1.1", "ports": []any{Values{"listen": 80}}},
	})
	r.MustApply(config)
	r.Expect("rollout.min_healthy_time", "60s")
	r.Expect("endpoint.listen_address", "::ffff:10.99.1.1")
	r.Expect("endpoints", "[tcp://10.99.1.1:80]")
	r.MustBeSettled(config)
	if _, info, ok := w.Incus.File("web-0-g0", "/etc/app.conf"); !ok || info.Mode != 0o600 {
		t.Errorf("the file has mode %o", info.Mode)
	}
}

func TestFailedCreateIsUndone(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	Says(t, r.Apply(Web(Values{"image": "web/2.0.0-bad"})), "Health check timed out", "web-", "exit", "Everything that was created has been removed")
	if !r.State.IsNull() {
		t.Errorf("state is %s", r.State)
	}
	w.Has()
}

func TestFailedCreateIsKeptIfConfigured(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	bad := Web(Values{"image": "web/2.0.0-bad", "on_failure": "keep"})
	Says(t, r.Apply(bad), "Health check timed out", "kept for debugging")
	r.Expect("instances.0.status", "candidate")
	w.MustNot("refresh", r.Refresh())
	w.MustNot("destroy", r.Destroy())
	w.Has()
}

func TestFailedCreateThatCannotBeUndoneIsSavedToState(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Incus.FailNth(0, incustest.To("DELETE", "/1.0/instances/*"), 500, "disk is on fire")
	r := w.App()
	Says(t, r.Apply(Web(Values{"image": "web/2.0.0-bad"})), "Rollback failed", "disk is on fire")
	if r.State.IsNull() {
		t.Fatal("the remaining instances are not in state")
	}
	w.Incus.Revive()
	w.MustNot("refresh", r.Refresh())
	w.MustNot("destroy", r.Destroy())
	w.Has()
}

func TestAppWithTheSameNameIsNotTouched(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	first, second := w.App(), w.App()
	first.MustApply(Web())
	w.Incus.ResetRequests()
	Says(t, second.Apply(Web(Values{"replicas": 1, "endpoint": nil})), "Name in use", "already exists", "web-0-g0, web-1-g0", "import")
	if !second.State.IsNull() {
		t.Error("the second App is in state")
	}
	if n := w.Incus.Count(ChangesObjects); n > 0 {
		t.Errorf("%d requests changed objects", n)
	}
	first.MustBeSettled(Web())
}

func TestNameOfAnUnmanagedInstanceIsRefusedAtPlan(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	client := w.Incus.Client(t)
	op, err := client.CreateInstance(t.Context(), incus.InstancesPost{Name: "web-1-g0", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}})
	w.Must(err)
	w.Must(op.Wait(t.Context()))
	Says(t, w.App().Plan(Web()).Diagnostics, "Name in use", `instance "web-1-g0" already exists and doesn't belong to App`)
}

func TestChangedNameForcesANewResource(t *testing.T) {
	t.Parallel()
	_, r := served(t)
	r.Configure(Values{}) // a new command
	c := r.Plan(Web(Values{"name": "shop"}))
	if !c.Replace {
		t.Error("another name does not force a new resource")
	}
	c.Expect(t, "instances.0.instance", "shop-0-g0")
	if c := r.Plan(Web(Values{"name": Later{}})); c.Replace {
		t.Error("an unknown name forces a new resource")
	}
}

func TestFailedDestroyKeepsState(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.Incus.FailNth(0, incustest.To("DELETE", "/1.0/instances/web-1-g0"), 500, "disk is on fire")
	Says(t, r.Destroy(), "Apply failed", "disk is on fire", "web-1-g0", "destroy again")
	if r.State.IsNull() {
		t.Fatal("the App was removed from state")
	}
	w.Incus.Revive()
	w.MustNot("refresh", r.Refresh())
	w.MustNot("destroy", r.Destroy())
}

func TestPerNodeApp(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithMembers("alpha", "beta"))
	r := w.App()
	config := Web(Values{"replicas": "per-node", "nodes": []any{"beta", "alpha"}, "endpoint": nil})
	c := r.Plan(config)
	c.Expect(t, "instances.beta.node", "beta")
	c.Expect(t, "instances.alpha.instance", "web-alpha-g0")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("deployment_mode", "cluster")
	r.MustBeSettled(config)
}

func TestSensitiveArgumentsAreMarked(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	for _, a := range w.Schema.Provider.Block.Attributes {
		secret := strings.HasSuffix(a.Name, "_key") || strings.HasSuffix(a.Name, "_token")
		if a.Sensitive != secret {
			t.Errorf("%s is sensitive: %t", a.Name, a.Sensitive)
		}
	}
}

func TestAppsWithTheSameNameInTwoProjectsHaveSeparateEndpoints(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Must(w.Incus.Client(t).CreateProject(t.Context(), incus.Project{Name: "other", Config: map[string]string{
		"features.images": "false", "features.profiles": "false", "features.networks": "false",
	}}))
	first := w.App()
	first.MustApply(Web())
	w.Configure(Values{"project": "other"})
	second := w.App()
	Says(t, second.Apply(Web()), "Change refused", `used by App "web" in project "default"`)
	there := Web(Values{"endpoint": Values{"listen_address": "10.99.1.2", "ports": []any{Values{"listen": 80, "target": 8080}}}})
	second.MustApply(there)
	second.MustBeSettled(there)
	w.MustNot("destroy", second.Destroy())
	w.Configure(Values{})
	first.MustBeSettled(Web())
}

// An App with an endpoint moves to another bridge.
func TestNetworkIsChangedWithAnEndpoint(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]Values{
		"the same address": {},
		"another address":  {"endpoint": Values{"listen_address": "10.98.1.1", "ports": []any{Values{"listen": 80, "target": 8080}}}},
		"no endpoint":      {"endpoint": nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t, incustest.WithNetwork("lan2", "bridge", "10.98.0.1/16"))
			r := w.App()
			r.MustApply(Web(Values{"network": incustest.DefaultNetwork}))
			to := Web(Values{"network": "lan2"}, change)
			c := r.Plan(to)
			if HasError(c.Diagnostics) {
				return // a refused plan with advice is fine
			}
			if d := r.CarryOut(c); HasError(d) {
				t.Fatalf("the plan reported no error, but the apply failed:\n%s", Texts(d))
			}
			r.MustBeSettled(to)
			w.MustNot("destroy", r.Destroy())
		})
	}
}

// A new name forces a new resource. Terraform deletes the old App before it creates the new App, so the address is free again.
func TestAppWithAnEndpointIsRenamed(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, fresh := w.App(), w.App()
	r.MustApply(Web())
	w.Configure(Values{}) // a new process
	w.MustNot("refresh", r.Refresh())
	to := Web(Values{"name": "shop"})
	c := r.Plan(to)
	w.MustNot("plan", c.Diagnostics)
	if !c.Replace {
		t.Fatal("another name does not force a new resource")
	}
	c = fresh.Plan(to)
	w.MustNot("plan of the new App", c.Diagnostics)
	w.MustNot("removal of the old App", r.Destroy())
	w.MustNot("creation of the new App", fresh.CarryOut(c))
	fresh.MustBeSettled(to)
}

// In the same plan, one App releases its endpoint and another App gets it.
func TestEndpointMovesToAnotherApp(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	a, b := w.App(), w.App()
	a.MustApply(Web())
	b.MustApply(Web(Values{"name": "b", "endpoint": nil}))
	w.Configure(Values{})
	w.MustNot("refresh", a.Refresh())
	w.MustNot("refresh", b.Refresh())
	w.MustNot("plan of the App that releases the endpoint", a.Plan(Web(Values{"endpoint": nil})).Diagnostics)
	w.MustNot("plan of the App that gets the endpoint", b.Plan(Web(Values{"name": "b"})).Diagnostics)
}

// Another apply adds replicas between the plan and the apply.
func TestOutdatedPlanRemovesNoUnplannedReplica(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, colleague := w.App(), w.App()
	r.MustApply(Web())
	colleague.State, colleague.Private = r.State, r.Private
	c := r.Plan(Web(Values{"description": "the shop"}))
	colleague.MustApply(Web(Values{"replicas": 3}))
	before := w.Incus.Names()
	said := Texts(r.CarryOut(c))
	if !slices.Equal(before, w.Incus.Names()) {
		t.Errorf("the planned change was %s, but the apply changed the instances from %v to %v and returned %q", At(c.Planned, "rollout_plan"), before, w.Incus.Names(), said)
	}
}
