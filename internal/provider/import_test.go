package provider_test

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

func TestImportGivesAnEmptyPlan(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]values{
		"plain": web(),
		"all arguments": web(values{
			"version": "1.0.0", "description": "the shop", "limits": values{"memory": "64MiB"}, "config": values{"security.nesting": "true"}, "profiles": []any{"default"},
			"files": values{"/etc/motd": values{"content": "hello", "mode": "0644"}}, "rollout": values{"min_healthy_time": "1s"}, "timeouts": values{"create": "3m"},
			"health":     values{"exec": values{"command": []any{"healthy"}}, "interval": "1s"},
			"on_failure": "keep", "overrides": values{"1": values{"environment": values{"ROLE": "second"}}}, "offline_nodes": "skip",
		}),
		"parameters": {"name": "web", "type": "nginx", "image": "web/1.0.0", "replicas": 1, "params": values{"port": 8080}, "health": values{"exec": values{"command": []any{"healthy"}}}},
		"a volume":   keeper(allowed),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.app().mustApply(config)
			r := w.app()
			w.mustNot("import", r.importBy("web", nil))
			c := r.plan(config)
			w.mustNot("plan", c.diagnostics)
			if !c.empty(r) {
				differences, _ := r.state.Diff(c.planned)
				t.Errorf("the plan is not empty: %v", differences)
			}
			// After an import, the next change must work as usual.
			change := values{"description": "moved"}
			for argument, value := range config {
				if argument != "description" {
					change[argument] = value
				}
			}
			r.mustApply(change)
			r.mustBeSettled(change)
		})
	}
}

func TestPrivateArgumentsAreNotStoredForAnImport(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	config := web(values{"endpoint": nil, "files": values{"/etc/key": values{"content": "hunter2", "mode": "0400"}}})
	w.app().mustApply(config)
	for _, name := range w.incus.Names() {
		i, _ := w.incus.Instance(name)
		ty := w.appSchema().(tftypes.Object)
		kept, err := argument.Unpack(i.Config["user.homelab-ops.arguments"], ty)
		if err != nil || !kept["files"].IsNull() || kept["health"].IsNull() {
			t.Errorf("%s has the stored arguments %v (%v)", name, kept, err)
		}
	}
	r := w.app()
	w.mustNot("import", r.importBy("web", nil))
	c := r.plan(config)
	c.expect(t, "rollout_plan.strategy", "none")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(config)
}

func TestPlanAfterAnImportChangesNoInstance(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"web", "default/web"} {
		t.Run(id, func(t *testing.T) {
			w := newWorld(t)
			w.app().mustApply(web())
			for _, name := range w.incus.Names() {
				// Without stored arguments, the import uses the tags of the instances.
				w.edit(name, func(i *incus.Instance) { delete(i.Config, "user.homelab-ops.arguments") })
			}
			r := w.app()
			w.mustNot("import", r.importBy(id, nil))
			r.checkImport(t)
		})
	}
}

func TestImportByIdentity(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	made := w.app()
	made.mustApply(web())
	ty := tftypes.Object{AttributeTypes: map[string]tftypes.Type{"project": tftypes.String, "name": tftypes.String}}
	if got := text(w.decode(ty, made.identity.IdentityData)); got != "{name=web project=default}" {
		t.Errorf("the identity is %s", got)
	}
	r := w.app()
	w.mustNot("import", r.importBy("", &tfprotov6.ResourceIdentityData{IdentityData: w.dynamic(ty, w.encode(ty, values{"name": "web"}))}))
	r.checkImport(t)
}

// checkImport checks that the first plan after an import changes no instance and that the second plan is empty.
func (r *testResource) checkImport(t *testing.T) {
	t.Helper()
	r.expect("id", "default/web")
	r.expect("type", "generic-stateless")
	r.mustNot("refresh", r.refresh())
	r.expect("version", "1.0.0")
	r.expect("instances.1.instance", "web-1-g0")
	r.expect("endpoints", "[tcp://10.99.1.1:80]")
	c := r.plan(web())
	if c.replace {
		t.Error("the plan after the import forces a new resource")
	}
	for _, attribute := range []string{"instances", "image_fingerprint", "version", "endpoints", "class"} {
		c.expect(t, attribute, at(r.state, attribute))
	}
	if !c.empty(r) {
		c.expect(t, "rollout_plan.strategy", "none")
	}
	r.incus.ResetRequests()
	r.mustNot("apply", r.carryOut(c))
	if n := r.incus.Count(changesObjects); n > 1 {
		t.Errorf("the apply changed %d objects, want at most the stored arguments of one instance", n)
	}
	r.mustBeSettled(web())
}

func TestImportWithAnotherConfigurationShowsItsChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.app().mustApply(web())
	r := w.app()
	w.mustNot("import", r.importBy("web", nil))
	c := r.plan(web(values{"image": "web/1.1.0"}))
	c.expect(t, "rollout_plan.change", "minor")
	c.expect(t, "instances.0.instance", "web-0-g1")
}

func TestInvalidImports(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	says(t, w.app().importBy("web", nil), "No such App", `no App "web"`)
	says(t, w.app().importBy("attic/web", nil), "App is in another project", `"attic"`)
	says(t, w.app().importBy("a/b/c", nil), "Invalid import identifier", `"project/name"`)
}
