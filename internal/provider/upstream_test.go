package provider_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/nginx"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// follower is an App type with one file that lists the replicas of its upstreams. A reload with mode = "bad" fails.
type follower struct{ renderer.NoopPromote }

func (follower) Type() renderer.Type {
	return renderer.Type{
		Name: "follower", Class: app.Stateless,
		Params: []renderer.Param{{Name: "mode", Kind: renderer.String, Default: "good"}},
		Upstreams: []renderer.UpstreamSpec{
			{Name: "backend", Description: "what it routes to.", Required: true, Types: []string{"generic-stateless"}},
			{Name: "cache", Description: "what it asks first."},
		},
	}
}

func (follower) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	text := a.Params.String("mode")
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		for _, m := range a.Upstreams[name].Replicas {
			text += " " + m.Instance
		}
	}
	return spec, spec.AddInPlaceFiles(renderer.File{Path: FollowerFile, Content: text})
}

func (follower) Healthy(context.Context, renderer.Prober, renderer.App, renderer.Target) error {
	return nil
}

func (follower) Reload(ctx context.Context, machine renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	if strings.HasPrefix(spec.InPlace.Files[0].Content, "bad") {
		return errors.New("bad is refused")
	}
	return machine.PushFile(ctx, instance, spec.InPlace.Files[0])
}

// newFollowedWorld returns a world that also has the App type follower.
func newFollowedWorld(t *testing.T) *World {
	t.Helper()
	types, err := renderer.NewRegistry(follower{}, generic.Stateless{}, nginx.Renderer{})
	if err != nil {
		t.Fatal(err)
	}
	w := NewWorldOf(t, types)
	w.Configure(Values{})
	return w
}

// proxy returns an App with the upstream web, with additional or changed arguments.
func proxy(changes ...Values) Values {
	config := Values{
		"name": "proxy", "type": "follower", "image": "web/1.0.0", "replicas": 1,
		"upstreams": Values{"backend": Values{"app": "default/web"}},
	}
	for _, change := range changes {
		maps.Copy(config, change)
	}
	return config
}

func TestUpdateOfAnUpstreamChangesNoDependentApp(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	backend, r := w.App(), w.App()
	backend.MustApply(Web())
	r.MustApply(proxy())
	if got := w.RoutesTo("proxy-g0"); got != "good web-0-g0 web-1-g0" {
		t.Errorf("proxy-g0 has %q", got)
	}
	r.MustBeSettled(proxy())
	next := Web(Values{"image": "web/1.1.0"})
	backend.MustApply(next)
	if got := w.RoutesTo("proxy-g0"); got != "good web-0-g1 web-1-g1" {
		t.Errorf("after the upgrade proxy-g0 has %q", got)
	}
	r.MustBeSettled(proxy())
	backend.MustApply(Web(Values{"image": "web/1.1.0", "replicas": 3}))
	if got := w.RoutesTo("proxy-g0"); got != "good web-0-g1 web-1-g1 web-2-g0" {
		t.Errorf("with three replicas proxy-g0 has %q", got)
	}
	r.MustBeSettled(proxy())
}

func TestOutdatedUpstreamIsPlannedAndFixed(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	r := w.App()
	r.MustApply(proxy())
	w.Edit("web-1-g0", func(i *incus.Instance) { i.Status, i.StatusCode = incus.StatusStopped, 102 })
	w.MustNot("refresh", r.Refresh())
	r.Expect("instances.0.status", "drifted")
	c := r.Plan(proxy())
	c.Expect(t, "instances.0.status", "running")
	c.Expect(t, "rollout_plan.strategy", "in-place")
	c.Expect(t, "instances.0.generation", "0")
	w.MustNot("apply", r.CarryOut(c))
	if got := w.RoutesTo("proxy-g0"); got != "good web-0-g0" {
		t.Errorf("proxy-g0 has %q", got)
	}
	r.MustBeSettled(proxy())
}

func TestUpstreamsAreChangedInPlace(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	w.App().MustApply(Web(Values{"name": "shop", "endpoint": nil, "replicas": 1}))
	r := w.App()
	r.MustApply(proxy())
	for _, step := range []struct {
		upstreams Values
		want      string
	}{
		{Values{"backend": Values{"app": "web"}, "cache": Values{"app": "default/shop"}}, "good web-0-g0 web-1-g0 shop-g0"},
		{Values{"backend": Values{"app": "shop"}}, "good shop-g0"},
	} {
		config := proxy(Values{"upstreams": step.upstreams})
		c := r.Plan(config)
		c.Expect(t, "rollout_plan.strategy", "in-place")
		w.MustNot("apply", r.CarryOut(c))
		if got := w.RoutesTo("proxy-g0"); got != step.want {
			t.Errorf("proxy-g0 has %q, want %q", got, step.want)
		}
		r.MustBeSettled(config)
	}
}

func TestInvalidUpstreamsAreRefused(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	w.App().MustApply(Values{"name": "static", "type": "nginx", "image": "web/1.0.0", "replicas": 1, "params": Values{"port": 8080}, "health": Values{"exec": Values{"command": []any{"healthy"}}}})
	for name, c := range map[string]struct {
		config  Values
		summary string
		parts   []string
	}{
		"none":              {proxy(Values{"upstreams": nil}), "Missing upstream", []string{`the upstream "backend": what it routes to.`}},
		"empty":             {proxy(Values{"upstreams": Values{}}), "Missing upstream", []string{`"backend"`}},
		"misspelt":          {proxy(Values{"upstreams": Values{"backend": Values{"app": "web"}, "bakend": Values{"app": "web"}}}), "Unknown upstream", []string{`Did you mean "backend"?`}},
		"itself":            {proxy(Values{"upstreams": Values{"backend": Values{"app": "default/proxy"}}}), "App is its own upstream", []string{`App "proxy" itself`}},
		"another project":   {proxy(Values{"upstreams": Values{"backend": Values{"app": "lab/web"}}}), "Upstream in another project", []string{`"lab"`, `"default"`}},
		"no name":           {proxy(Values{"upstreams": Values{"backend": Values{"app": "a/b/c"}}}), "Invalid App", []string{`"b/c"`}},
		"another type":      {proxy(Values{"upstreams": Values{"backend": Values{"app": "static"}}}), "Change refused", []string{`upstream backend is App "static", but its type is nginx, not generic-stateless`}},
		"null":              {proxy(Values{"upstreams": Values{"backend": nil}}), "Null value", []string{"upstream backend is null"}},
		"one that is gone":  {proxy(Values{"upstreams": Values{"backend": Values{"app": "web"}, "cache": Values{"app": "web"}}, "params": Values{"mod": 1}}), "Unknown parameter", nil},
		"unknown, misspelt": {proxy(Values{"upstreams": Values{"bakend": Values{"app": Later{}}, "backend": Values{"app": "web"}}, "image": Later{}, "replicas": "none"}), "Invalid replicas", nil},
	} {
		t.Run(name, func(t *testing.T) { Says(t, w.App().Plan(c.config).Diagnostics, c.summary, c.parts...) })
	}
}

func TestUnknownUpstream(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	r := w.App()
	for _, upstreams := range []any{Later{}, Values{"backend": Values{"app": Later{}}}} {
		c := r.Plan(proxy(Values{"upstreams": upstreams}))
		w.MustNot("plan", c.Diagnostics)
		c.Expect(t, "instances", "?")
		c.Expect(t, "id", "default/proxy")
	}
	r.MustApply(proxy())
	c := r.Plan(proxy(Values{"upstreams": Values{"backend": Values{"app": Later{}}}}))
	w.MustNot("plan of a change", c.Diagnostics)
	if c.Replace {
		t.Error("the plan forces a new resource")
	}
}

func TestMissingUpstreamIsAWarningAtPlanAndAnErrorAtApply(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	r := w.App()
	c := r.Plan(proxy())
	w.MustNot("plan", c.Diagnostics)
	warned := func(c Change) bool {
		return slices.ContainsFunc(c.Diagnostics, func(d *tfprotov6.Diagnostic) bool {
			return d.Severity == tfprotov6.DiagnosticSeverityWarning && strings.Contains(d.Detail, `Upstream backend is App "web", which does not exist in project "default".`)
		})
	}
	if !warned(c) {
		t.Errorf("no warning, but: %s", Texts(c.Diagnostics))
	}
	Says(t, r.CarryOut(c), "Change refused", `App "web"`, "Nothing was changed.")
	// The plan must not warn if the configuration also creates the upstream.
	backend := w.App()
	planned := backend.Plan(Web())
	c = r.Plan(proxy())
	if warned(c) {
		t.Errorf("the plan warns although the same configuration creates the upstream: %s", Texts(c.Diagnostics))
	}
	w.MustNot("apply", backend.CarryOut(planned))
	w.MustNot("apply", r.CarryOut(c))
}

func TestImportRestoresUpstreams(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	w.App().MustApply(proxy())
	r := w.App()
	w.MustNot("import", r.ImportBy("proxy", nil))
	r.Expect("upstreams.backend.app", "default/web")
	c := r.Plan(proxy())
	w.MustNot("plan", c.Diagnostics)
	if !c.Empty(r) {
		differences, _ := r.State.Diff(c.Planned)
		t.Errorf("the plan is not empty: %v", differences)
	}
}

func TestUpdateOfAnUpstreamAfterItsDependentAppChanged(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	backend, r := w.App(), w.App()
	backend.MustApply(Web())
	r.MustApply(proxy())
	Says(t, r.Apply(proxy(Values{"params": Values{"mode": "bad"}})), "Apply failed", "could not update proxy-g0 in place.\nCause: bad is refused")
	backend.MustApply(Web(Values{"image": "web/1.1.0"}))
	if got := w.RoutesTo("proxy-g0"); got != "good web-0-g1 web-1-g1" {
		t.Errorf("proxy-g0 has %q, want the new replicas with the old mode", got)
	}
	better := proxy(Values{"params": Values{"mode": "better"}})
	r.MustApply(better)
	backend.MustApply(Web(Values{"image": "web/1.0.0"}))
	if got := w.RoutesTo("proxy-g0"); got != "better web-0-g2 web-1-g2" {
		t.Errorf("proxy-g0 has %q, want the new mode", got)
	}
	r.MustBeSettled(better)
}

func TestAppOfAnotherConfiguration(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	w.App().MustApply(proxy())
	w.App().MustApply(Keeper(Allowed, Values{"name": "keeper"}))
	for name, wants := range map[string]map[string]string{
		"web": {
			"id": "default/web", "type": "generic-stateless", "class": "stateless", "version": "1.0.0", "endpoints": "[tcp://10.99.1.1:80]", "upstreams": "{}",
			"instances.1.instance": "web-1-g0", "instances.1.status": "running", "instances.1.node": "incustest", "instances.1.ipv4": w.Incus.Address("web-1-g0"), "instances.1.generation": "0",
		},
		"proxy":  {"upstreams": "{backend=default/web}", "instances.0.instance": "proxy-g0"},
		"keeper": {"class": "exclusive"},
	} {
		state, diagnostics := w.AppData(name)
		w.MustNot("read "+name, diagnostics)
		for path, want := range wants {
			if got := At(state, path); got != want {
				t.Errorf("%s has %s = %s, want %s", name, path, got, want)
			}
		}
	}
	for name, want := range map[string]string{"attic": `Project "default" has no App "attic"`, "We b": "is not a valid name"} {
		summary := "No such App"
		if name == "We b" {
			summary = "Invalid name"
		}
		_, diagnostics := w.AppData(name)
		Says(t, diagnostics, summary, want)
	}
}

func TestAppDataSourceRefusesAnInstance(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.Machine().MustApply(Values{"name": "nas", "image": "web/1.0.0"})
	_, diagnostics := w.AppData("nas")
	Says(t, diagnostics, "Not an App", "homelabops_instance")
}

func TestAppDataSourceOfAnUnknownServer(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"address": Later{}})
	_, diagnostics := w.AppData("web")
	Says(t, diagnostics, "Provider configuration is not known yet", "read the App")
}
