package provider_test

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestImportGivesAnEmptyPlan(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]Values{
		"plain": Web(),
		"all arguments": Web(Values{
			"version": "1.0.0", "description": "the shop", "limits": Values{"memory": "64MiB"}, "config": Values{"security.nesting": "true"}, "profiles": []any{"default"},
			"files": Values{"/etc/motd": Values{"content": "hello", "mode": "0644"}}, "rollout": Values{"min_healthy_time": "1s"}, "timeouts": Values{"create": "3m"},
			"health":     Values{"exec": Values{"command": []any{"healthy"}}, "interval": "1s"},
			"on_failure": "keep", "overrides": Values{"1": Values{"environment": Values{"ROLE": "second"}}}, "offline_nodes": "skip",
		}),
		"parameters": {"name": "web", "type": "nginx", "image": "web/1.0.0", "replicas": 1, "params": Values{"port": 8080}, "health": Values{"exec": Values{"command": []any{"healthy"}}}},
		"a volume":   Keeper(Allowed),
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			w.App().MustApply(config)
			r := w.App()
			w.MustNot("import", r.ImportBy("web", nil))
			c := r.Plan(config)
			w.MustNot("plan", c.Diagnostics)
			if !c.Empty(r) {
				differences, _ := r.State.Diff(c.Planned)
				t.Errorf("the plan is not empty: %v", differences)
			}
			// After an import, the next change must work as usual.
			change := Values{"description": "moved"}
			for argument, value := range config {
				if argument != "description" {
					change[argument] = value
				}
			}
			r.MustApply(change)
			r.MustBeSettled(change)
		})
	}
}

func TestPrivateArgumentsAreNotStoredForAnImport(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	config := Web(Values{"endpoint": nil, "files": Values{"/etc/key": Values{"content": "hunter2", "mode": "0400"}}})
	w.App().MustApply(config)
	for _, name := range w.Incus.Names() {
		i, _ := w.Incus.Instance(name)
		ty := w.AppSchema().(tftypes.Object)
		kept, err := argument.Unpack(i.Config["user.homelab-ops.arguments"], ty)
		if err != nil || !kept["files"].IsNull() || kept["health"].IsNull() {
			t.Errorf("%s has the stored arguments %v (%v)", name, kept, err)
		}
	}
	r := w.App()
	w.MustNot("import", r.ImportBy("web", nil))
	c := r.Plan(config)
	c.Expect(t, "rollout_plan.strategy", "none")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(config)
}

func TestPlanAfterAnImportChangesNoInstance(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"web", "default/web"} {
		t.Run(id, func(t *testing.T) {
			w := NewWorld(t)
			w.App().MustApply(Web())
			for _, name := range w.Incus.Names() {
				// Without stored arguments, the import uses the tags of the instances.
				w.Edit(name, func(i *incus.Instance) { delete(i.Config, "user.homelab-ops.arguments") })
			}
			r := w.App()
			w.MustNot("import", r.ImportBy(id, nil))
			r.CheckImport(t)
		})
	}
}

func TestImportByIdentity(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	made := w.App()
	made.MustApply(Web())
	ty := tftypes.Object{AttributeTypes: map[string]tftypes.Type{"project": tftypes.String, "name": tftypes.String}}
	if got := Text(w.Decode(ty, made.Identity.IdentityData)); got != "{name=web project=default}" {
		t.Errorf("the identity is %s", got)
	}
	r := w.App()
	w.MustNot("import", r.ImportBy("", &tfprotov6.ResourceIdentityData{IdentityData: w.Dynamic(ty, w.Encode(ty, Values{"name": "web"}))}))
	r.CheckImport(t)
}

func TestImportWithAnotherConfigurationShowsItsChanges(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(Web())
	r := w.App()
	w.MustNot("import", r.ImportBy("web", nil))
	c := r.Plan(Web(Values{"image": "web/1.1.0"}))
	c.Expect(t, "rollout_plan.change", "minor")
	c.Expect(t, "instances.0.instance", "web-0-g1")
}

func TestInvalidImports(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	Says(t, w.App().ImportBy("web", nil), "No such App", `no App "web"`)
	Says(t, w.App().ImportBy("attic/web", nil), "App is in another project", `"attic"`)
	Says(t, w.App().ImportBy("a/b/c", nil), "Invalid import identifier", `"project/name"`)
}
