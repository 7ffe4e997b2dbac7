package rollout

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// observeGroup reads and plans each App, and checks that its rollout can begin. It changes nothing on the server. It stores each App's current state and
// plan in the corresponding element of results. After an error, the returned group is empty.
func (d *driver) observeGroup(ctx context.Context) (*group, error) {
	g := newGroup(d.wants)
	for n, want := range d.wants {
		ctx := WithLogPrefix(ctx, want.App.Name)
		r, err := d.observeApp(ctx, want, &d.results[n])
		if err != nil {
			return &group{}, err
		}
		g.add(r)
		if err := forecastOf(r).preflight(ctx); err != nil {
			return &group{}, err
		}
	}
	return g, nil
}

// observeApp reads and plans one App, stores its state and plan in result, and returns the run that would carry out the plan. It returns an error if
// the App's name is taken, or if the App has changed since Terraform created its plan. All errors are Failures that say that nothing was changed.
func (d *driver) observeApp(ctx context.Context, want plan.Request, result *Result) (*run, error) {
	name := want.App.Name
	kind, err := d.engine.Types.Get(want.App.Type)
	if err != nil {
		return nil, unchanged(inventory.ErrRefused, name, "find the App type", err)
	}

	// want.Prior is the App in Terraform's state, and seen is the App on the server.
	want.Prior.App.Type = want.App.Type
	seen, err := d.engine.Observe(ctx, name, want.Prior.App)
	if err != nil {
		return nil, unchanged(nil, name, "read its instances", err)
	}
	result.App = seen

	if err := seen.CheckTags(d.engine.Project()); err != nil {
		return nil, unchanged(inventory.ErrInvalidTag, name, "start the rollout", err)
	}
	if len(seen.Others) > 0 { // instances with this App's name, but of another App type
		return nil, unchanged(inventory.ErrExists, name, "start the rollout", fmt.Errorf("%s belongs to another resource that is also named %q. "+
			"Rename or delete that resource, or choose another name", inventory.Joined(seen.Others), name))
	}

	// Creating an App that already exists is an error, unless its creation is unfinished. A service may also exist with only candidates, if its
	// stack has abandoned the node of the old instances.
	isCreation := want.Prior.New
	hasOnlyCandidates := want.App.IsService() && seen.First() == nil // First returns an active instance
	if isCreation && !seen.Unfinished() && !hasOnlyCandidates {
		return nil, exists(name, want.FixedName, seen)
	}

	result.Plan, err = plan.Of(kind, want, seen)
	if err != nil {
		return nil, unchanged(inventory.ErrRefused, name, "generate the configuration of its instances", err)
	}
	if isCreation && result.Plan.ReplacesActive() { // a creation must not replace an instance that serves
		return nil, exists(name, want.FixedName, seen)
	}
	if stale := result.Plan.Stale(want); stale != nil {
		f := unchanged(ErrStale, name, "start the rollout", stale.Cause)
		f.Instance, f.Advice = stale.Instance, stale.Advice
		return nil, f
	}

	r, err := newRun(ctx, d.engine, Planned{Want: want, Seen: seen, Plan: result.Plan}, kind, d.hooks.Names)
	if err != nil {
		return nil, unchanged(nil, name, "check the server", err)
	}
	return r, nil
}
