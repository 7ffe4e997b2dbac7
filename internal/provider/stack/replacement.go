package stack

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// noteCreation tells a destroy that may come first, and the Apps that use the services, what a creation brings.
func (r *Resource) noteCreation(ctx context.Context, d *stack.Draft, private workload.Private) diag.Diagnostics {
	var apps []renderer.App
	for _, s := range d.Project.Services {
		apps = append(apps, s.App)
		if r.Connection.Known() {
			r.Connection.Claims.See(s.App.Name)
		}
	}
	return workload.RecordImages(ctx, private, apps...)
}

// checkReplacement returns the errors of a creation whose stack still runs. It checks the update to the same configuration, because the creation
// finds the same data, and would refuse only after the destroy.
func (r *Resource) checkReplacement(ctx context.Context, creation stack.Change, next *model) diag.Diagnostics {
	name := creation.Input.Name
	if diags := r.checkDeletion(ctx, name); diags.HasError() {
		return diags
	}
	problems, err := r.problemsAsUpdate(ctx, creation, next)
	if err != nil {
		return diag.Diagnostics{r.refusal(ctx, name, err)}
	}

	_, errs := r.Diagnose(name, problems)
	return errs
}

func (r *Resource) problemsAsUpdate(ctx context.Context, creation stack.Change, next *model) ([]inventory.Problem, error) {
	name := creation.Input.Name
	running, err := stack.Observe(ctx, r.Connection.Reader, name, nil)
	stored, hasRecord := running.Stored()
	if err != nil || !hasRecord {
		return nil, err
	}
	reader, err := r.Connection.Reader.WithKeptImages(ctx, running.Workload(name))
	if err != nil {
		return nil, err
	}
	cluster, err := stack.ReadCluster(ctx, reader, r.siteOf(next), running)
	if err != nil {
		return nil, err
	}

	prior := stack.Prior{Digest: stored.Digest, RestorePoint: argument.PackedText(stored.Arguments, "restore_point"), Applied: true, Edited: true}
	d := stack.Draft{Arguments: creation.Arguments, Project: creation.Project}
	w, err := d.Plan(&prior, stack.Memory{Services: running, Cluster: cluster}).Inspect(ctx, reader, r.Connection.Client)
	if err != nil {
		return nil, err
	}
	if what := w.ReplacementBlocker(); what != "" {
		return []inventory.Problem{workload.RefuseReplacement(what)}, nil
	}
	if argument.PackedText(stored.Arguments, "uplink") != creation.Network.Uplink { // it gets another kind of network
		return nil, nil
	}

	forecast, err := w.Forecast(ctx)
	if err != nil {
		return nil, err
	}
	more, err := operation.Check(ctx, reader, next.request(w, next), forecast.Services)
	return append(forecast.Problems, more...), err
}

// checkReplacementPartly refuses the arguments that a replacement would not carry out, whatever its unknown values are.
func (p *partial) checkReplacementPartly(ctx context.Context) diag.Diagnostics {
	if p.state != nil || p.unknown.Has("name") {
		return nil
	}

	arguments, _ := readArguments(ctx, &p.assumed, p.Connection.Project) // a value that was left out may be required
	name := arguments.Input.Name
	running, err := stack.Observe(ctx, p.Connection.Reader, name, nil)
	if err != nil || !running.WasCreated() { // its project may not exist yet
		return nil
	}

	stored, _ := running.Stored()
	what := arguments.ReplacementBlocker(running, argument.PackedText(stored.Arguments, "restore_point"))
	if what == "" {
		return nil
	}
	_, errs := p.Diagnose(name, []inventory.Problem{workload.RefuseReplacement(what)})
	return errs
}
