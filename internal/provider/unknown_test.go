package provider_test

import (
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestUnknownArgumentsPlanAsUnknown(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		change  Values
		unknown []string
		known   []string
	}{
		"name":               {Values{"name": Later{}}, []string{"instances", "rollout_plan"}, []string{"class", "version", "endpoints"}},
		"type":               {Values{"type": Later{}}, []string{"instances", "class"}, []string{"version", "endpoints"}},
		"image":              {Values{"image": Later{}}, []string{"instances", "version", "image_fingerprint"}, []string{"class", "endpoints"}},
		"image, version set": {Values{"image": Later{}, "version": "7"}, []string{"instances", "image_fingerprint"}, []string{"version"}},
		"replicas":           {Values{"replicas": Later{}}, []string{"instances"}, []string{"version"}},
		"nodes":              {Values{"replicas": "per-node", "nodes": Later{}}, []string{"instances"}, []string{"version"}},
		"one node":           {Values{"replicas": "per-node", "nodes": []any{"a", Later{}}}, []string{"instances"}, []string{"version"}},
		"params":             {Values{"params": Later{}}, []string{"instances"}, []string{"version"}},
		"environment":        {Values{"environment": Later{}}, []string{"instances"}, []string{"version"}},
		"a variable":         {Values{"environment": Values{"A": Later{}}}, []string{"instances"}, []string{"version"}},
		"files":              {Values{"files": Later{}}, []string{"instances"}, []string{"version"}},
		"content":            {Values{"files": Values{"/a": Values{"content": Later{}}}}, []string{"instances"}, []string{"version"}},
		"limits":             {Values{"limits": Values{"cpu": Later{}}}, []string{"instances"}, []string{"version"}},
		"config":             {Values{"config": Values{"security.nesting": Later{}}}, []string{"instances"}, []string{"version"}},
		"profiles":           {Values{"profiles": Later{}}, []string{"instances"}, []string{"version"}},
		"a profile":          {Values{"profiles": []any{Later{}}}, []string{"instances"}, []string{"version"}},
		"network":            {Values{"network": Later{}}, []string{"instances"}, []string{"version"}},
		"health":             {Values{"health": Later{}}, []string{"instances"}, []string{"version"}},
		"probe":              {Values{"health": Values{"http": Later{}}}, []string{"instances"}, []string{"version"}},
		"port":               {Values{"health": Values{"http": Values{"port": Later{}}}}, []string{"instances"}, []string{"version"}},
		"command":            {Values{"health": Values{"exec": Values{"command": []any{"x", Later{}}}}}, []string{"instances"}, []string{"version"}},
		"rollout":            {Values{"rollout": Values{"settle_time": Later{}}}, []string{"instances"}, []string{"version"}},
		"endpoint":           {Values{"endpoint": Later{}}, []string{"endpoints"}, []string{"instances.0.instance"}},
		"listen address":     {Values{"endpoint": Values{"listen_address": Later{}, "ports": []any{Values{"listen": 80}}}}, []string{"endpoints"}, []string{"instances.0.instance"}},
		"listen port":        {Values{"endpoint": Values{"listen_address": "10.99.1.1", "ports": []any{Values{"listen": Later{}}}}}, []string{"endpoints"}, []string{"instances.0.instance"}},
		"ports":              {Values{"endpoint": Values{"listen_address": "10.99.1.1", "ports": Later{}}}, []string{"endpoints"}, []string{"instances.0.instance"}},
		"on_failure":         {Values{"on_failure": Later{}}, nil, []string{"instances.0.instance"}},
		"many arguments":     {Values{"name": Later{}, "type": Later{}, "image": Later{}, "replicas": Later{}, "params": Later{}, "health": Later{}, "endpoint": Later{}, "environment": Later{}}, []string{"instances", "class", "version", "endpoints"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			r := w.App()
			c := r.Plan(Web(one.change))
			w.MustNot("plan", c.Diagnostics)
			if c.Replace {
				t.Error("an unknown value forces a new resource")
			}
			for _, path := range one.unknown {
				c.Expect(t, path, "?")
			}
			for _, path := range one.known {
				if got := At(c.Planned, path); got == "?" {
					t.Errorf("%s is not known", path)
				}
			}
			// Plan the same change for an existing App.
			r.MustApply(Web())
			c = r.Plan(Web(one.change))
			w.MustNot("plan of a change", c.Diagnostics)
			if c.Replace {
				t.Error("an unknown value forces a new resource")
			}
			c.Expect(t, "id", "default/web")
		})
	}
}

func TestKnownParamsAreCheckedIfOthersAreUnknown(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := Values{"name": "lb", "type": "haproxy", "image": "web/1.0.0", "replicas": 1}
	config["params"] = Values{"config": Later{}}
	w.MustNot("unknown parameter", r.Validate(config))
	config["params"] = Values{"config": Later{}, "stats_prot": 1}
	Says(t, r.Validate(config), "Unknown parameter", `Did you mean "stats_port"?`)
}

func TestUnknownProviderConfigurationPlansWithoutAServer(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"address": Later{}})
	r := w.App()
	c := r.Plan(Web())
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "id", "?")
	c.Expect(t, "instances.0.instance", "web-0-g0")
	Says(t, r.CarryOut(c), "Provider configuration is not known yet", "create the App")

	// While the provider configuration is unknown, an existing App is planned from its state.
	w.Configure(Values{})
	r.MustApply(Web())
	before := r.State
	w.Configure(Values{"client_key": Later{}})
	w.MustNot("refresh", r.Refresh())
	if !r.State.Equal(before) {
		t.Error("the refresh changed the state without a server")
	}
	if c := r.Plan(Web()); !c.Empty(r) {
		t.Error("the plan without a server is not empty")
	}
}

func TestPlanDoesNotDependOnTheServer(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	to := Web(Values{"image": "web/1.1.0"})
	first := r.PlanOnce(to)
	w.Incus.Remove("web-1-g0")
	if second := r.PlanOnce(to); !second.Planned.Equal(first.Planned) {
		t.Error("the planned values depend on the server")
	}
}

func TestOutdatedPlanChangesNothing(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, colleague := w.App(), w.App()
	r.MustApply(Web())
	colleague.State, colleague.Private = r.State, r.Private
	c := r.Plan(Web(Values{"environment": Values{"LOG": "debug"}}))
	colleague.MustApply(Web(Values{"image": "web/1.1.0"}))
	Says(t, r.CarryOut(c), "Plan is stale", "Nothing was changed", "Run `terraform plan` again")
	colleague.MustBeSettled(Web(Values{"image": "web/1.1.0"}))
}

// Terraform plans again during the apply, when all values are known. If a known value of the first plan changes, Terraform returns the error
// "Provider produced inconsistent final plan".
func TestFinalPlanKeepsTheKnownMode(t *testing.T) {
	t.Parallel()
	worlds := map[string]func(t *testing.T) *World{"cluster": newCluster, "standalone": func(t *testing.T) *World { return NewWorld(t) }}
	for name, newOne := range worlds {
		for step, replicas := range map[string][]int{"creation": {2}, "scaled out": {1, 3}} {
			t.Run(name+", "+step, func(t *testing.T) {
				w := newOne(t)
				r := w.App()
				for _, n := range replicas[:len(replicas)-1] {
					r.MustApply(Counted(n))
				}
				n := replicas[len(replicas)-1]
				first := r.Plan(Counted(n, Values{"deployment_mode": Later{}}))
				w.MustNot("plan", first.Diagnostics)
				final := r.Plan(Counted(n, Values{"deployment_mode": "standalone"}))
				w.MustNot("final plan", final.Diagnostics)
				CheckPlanned(t, first.Planned, final.Planned)
			})
		}
	}
}
