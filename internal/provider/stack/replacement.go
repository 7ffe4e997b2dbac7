package stack

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file checks plans in which Terraform replaces the whole resource, for example with -replace. Terraform plans the creation while the old stack
// still exists, and then destroys the old stack first. A problem that only the creation noticed would leave the user without a running stack, so it
// has to be found in the plan.

// recordCreation records what a planned creation will need and provide. Its images go into the private state, so that the destroy of a replacement
// keeps them on the server. The names of its services go into Claims, so that the plans of Apps that use them don't report them as missing.
func (r *Resource) recordCreation(ctx context.Context, d *stack.Draft, private workload.Private) diag.Diagnostics {
	var apps []renderer.App
	for _, s := range d.Project.Services {
		apps = append(apps, s.App)
		if r.Connection.Known() {
			r.Connection.Claims.RecordInState(s.App.Name)
		}
	}
	return workload.RecordImages(ctx, private, apps...)
}

// checkReplacement returns the errors of a planned creation whose stack still exists. It checks the creation as if it were an update to the same
// configuration, because the new stack will find the same data.
func (r *Resource) checkReplacement(ctx context.Context, creation stack.Change, next *model) diag.Diagnostics {
	name := creation.Input.Name
	if diags := r.checkDeletion(ctx, name); diags.HasError() {
		return diags
	}
	problems, err := r.problemsAsUpdate(ctx, creation, next)
	if err != nil {
		return diag.Diagnostics{r.diagnoseCheckError(ctx, name, err)}
	}

	_, errs := r.DiagnoseProblems(name, problems)
	return errs
}

// problemsAsUpdate plans the configuration of a creation as an update of the existing stack, and returns the problems of that update.
func (r *Resource) problemsAsUpdate(ctx context.Context, creation stack.Change, next *model) ([]inventory.Problem, error) {
	name := creation.Input.Name
	existing, err := stack.Observe(ctx, r.Connection.Reader, name, nil) // nil: no services are known from a state
	stored, hasRecord := existing.Stored()
	if err != nil || !hasRecord {
		return nil, err
	}
	// Take into account the images that the existing stack keeps on the server.
	reader, err := retained.On(r.Connection.Reader).WithKeptImages(ctx, existing.Workload(name))
	if err != nil {
		return nil, err
	}
	cluster, err := stack.ReadCluster(ctx, reader, r.clusterSettings(next), existing)
	if err != nil {
		return nil, err
	}

	// A creation has no state, so rebuild the prior state from the record that is stored on the instances.
	prior := stack.Prior{Digest: stored.Digest, RestorePoint: argument.PackedText(stored.Arguments, "restore_point"), Applied: true, Edited: true}
	d := stack.Draft{Arguments: creation.Arguments, Project: creation.Project}
	w, err := d.Plan(&prior, stack.PrivateState{Services: existing, Cluster: cluster}).Inspect(ctx, reader, r.Connection.Client)
	if err != nil {
		return nil, err
	}

	// A blocker is an action that only an update performs and that a replacement would skip, such as returning to a restore point.
	if blocker := w.ReplacementBlocker(); blocker != "" {
		return []inventory.Problem{workload.RefuseReplacement(blocker)}, nil
	}
	// The argument uplink decides which kind of network the stack has. If it changes, the remaining checks of an update don't apply to the new stack.
	if argument.PackedText(stored.Arguments, "uplink") != creation.Network.Uplink {
		return nil, nil
	}

	forecast, err := w.Forecast(ctx)
	if err != nil {
		return nil, err
	}
	more, err := operation.Check(ctx, reader, next.goal(w, next), forecast.Services) // next also stands in for the missing prior state
	return append(forecast.Problems, more...), err
}

// checkReplacementArguments is the counterpart of checkReplacement for a configuration with unknown values. It rejects arguments that only an update
// would act on, regardless of what the unknown values turn out to be.
func (p *partialPlanner) checkReplacementArguments(ctx context.Context) diag.Diagnostics {
	if p.state != nil || p.unknown.Has("name") { // not a creation, or the old stack can't be looked up
		return nil
	}

	arguments, _ := readArguments(ctx, &p.assumed, p.Connection.Project) // ignore errors, which may be about an unknown value that was left out
	name := arguments.Input.Name
	existing, err := stack.Observe(ctx, p.Connection.Reader, name, nil)
	if err != nil || !existing.WasCreated() { // an error may only mean that the Incus project does not exist yet
		return nil
	}

	stored, _ := existing.Stored()
	blocker := arguments.ReplacementBlocker(existing, argument.PackedText(stored.Arguments, "restore_point"))
	if blocker == "" {
		return nil
	}
	_, errs := p.DiagnoseProblems(name, []inventory.Problem{workload.RefuseReplacement(blocker)})
	return errs
}
