package rollout

import (
	"context"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// observe reads and plans each App, and checks that its rollout can begin. It changes nothing, and fills in the first parts of the results.
func (e *Engine) observe(ctx context.Context, names []string, wants []plan.Request, results []Result) (group, error) {
	var g group
	for n, want := range wants {
		ctx := withLogPrefix(ctx, want.App.Name)
		r, err := e.observeApp(ctx, want, &results[n])
		if err != nil {
			return nil, err
		}
		r.group = names
		if err := r.preflight(ctx); err != nil {
			return nil, err
		}
		g = append(g, r)
	}
	return g, nil
}

func (e *Engine) observeApp(ctx context.Context, want plan.Request, result *Result) (*run, error) {
	name := want.App.Name
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, unchanged(inventory.ErrRefused, name, "find the App type", err)
	}
	want.Prior.App.Type = want.App.Type
	seen, err := e.Observe(ctx, name, want.Prior.App)
	if err != nil {
		return nil, unchanged(nil, name, "read its instances", err)
	}
	result.App = seen
	if err := seen.CheckTags(e.reader().Project()); err != nil {
		return nil, unchanged(inventory.ErrInvalidTag, name, "start the rollout", err)
	}
	if len(seen.Others) > 0 {
		return nil, unchanged(inventory.ErrExists, name, "start the rollout", fmt.Errorf("%s belongs to another resource that is also named %q. "+
			"Rename or delete that resource, or choose another name", inventory.Joined(seen.Others), name))
	}
	if want.Prior.New && !seen.Unfinished() {
		return nil, exists(name, want.FixedName, seen)
	}
	if result.Plan, err = plan.Of(kind, want, seen); err != nil {
		return nil, unchanged(inventory.ErrRefused, name, "generate the configuration of its instances", err)
	}
	if want.Prior.New && result.Plan.ReplacesActive() {
		return nil, exists(name, want.FixedName, seen)
	}
	if err := checkStale(want, result.Plan); err != nil {
		return nil, err
	}
	r, err := e.newRun(ctx, want, kind, result.Plan, seen)
	if err != nil {
		return nil, unchanged(nil, name, "check the server", err)
	}
	return r, nil
}

// checkStale returns ErrStale if the instances in p differ from those that Terraform's plan showed.
func checkStale(want plan.Request, p plan.Plan) error {
	if want.Expected.Instances == nil {
		return nil
	}
	stale := func(instance string, cause error) *Failure {
		f := unchanged(ErrStale, want.App.Name, "start the rollout", cause)
		f.Instance, f.Advice = instance, "The App changed after this plan was created. Run `terraform plan` again."
		return f
	}
	for _, t := range p.Tasks {
		key := t.Replica.Key
		if t.Action == plan.Remove && t.Current != nil && want.Prior.App.Replicas[key] == nil {
			return stale(t.Current.Name, fmt.Errorf("replica %q (%s) would be removed, but the plan doesn't show that", key, t.Current.Name))
		}
		planned := want.Expected.Instances[key]
		if generation, known := want.Expected.Generations[key]; known && planned == t.Instance && (t.Action == plan.Replace || t.Action == plan.Create) && generation != t.Generation {
			return stale(t.Instance, fmt.Errorf("the plan keeps instance %s, but the instance would be replaced if the apply continued (%s)", t.Instance, strings.Join(t.Reasons, "; ")))
		}
		if planned == "" || t.Action == plan.Remove || planned == t.Instance {
			continue
		}
		if t.Action == plan.Skip {
			f := stale(t.Instance, fmt.Errorf("for replica %q, the plan shows instance %q, but %s", key, planned, t.Reasons[0]))
			f.Advice = "Run `terraform plan` again to skip this replica, or bring its node back and apply again."
			return f
		}
		return stale(t.Instance, fmt.Errorf("for replica %q, the plan shows instance %q, but the apply would use %q", key, planned, t.Instance))
	}
	return nil
}
