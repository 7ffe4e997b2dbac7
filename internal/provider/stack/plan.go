package stack

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// ModifyPlan implements resource.ResourceWithModifyPlan.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	r.Plan(ctx, req, resp, r.plan)
}

func (r *Resource) plan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.Plan.Raw.IsNull() {
		var name string
		resp.Diagnostics.Append(req.State.GetAttribute(ctx, path.Root("name"), &name)...)
		resp.Diagnostics.Append(r.checkDeletion(ctx, name)...)
		return
	}
	var (
		config, next model
		state        *model
		known        stack.Memory
		project      string
	)
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	if !req.State.Raw.IsNull() {
		var diags diag.Diagnostics
		state = &model{}
		known, diags = recall(ctx, req.Private)
		resp.Diagnostics.Append(slices.Concat(diags, req.State.Get(ctx, state), r.Connection.CheckProject(noun, state.ID.ValueString()))...)
		defer func() { resp.Diagnostics = outcome.ExplainRemoval(resp.Diagnostics) }()
	}
	if r.Connection.Known() {
		project = r.Connection.Project
	}
	arguments, diags := readArguments(ctx, &config, project)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	replaced := state != nil && (differs(config.Name, state.Name) || differs(config.Uplink, state.Uplink)) // Terraform then plans again, without a state
	if replaced && r.Connection.Known() {
		for name := range known.Services {
			r.Connection.Names.RecordSuccessor(name, arguments.Input.Name)
		}
	}
	renames := workload.SuccessionIn(ctx, resp.Private).Renames // it was checked under its old name, and its node follows from the data
	var d *stack.Draft
	if config.known(ctx) && !replaced {
		d, diags = load(ctx, arguments, known)
		if state != nil && slices.ContainsFunc(arguments.Input.Files, isMissing) {
			diags = outcome.WithRemoval(diags)
		}
		if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
			return
		}
	}
	if d != nil && state == nil {
		resp.Diagnostics.Append(r.noteCreation(ctx, d, resp.Private)...)
	}
	if d == nil || renames || !r.Connection.Known() {
		next.leaveUnknown(project)
		if !replaced && !renames && r.Connection.Known() {
			warnings, diags := r.planPartly(ctx, req, &next, state, known)
			shown, more := r.Notes(req, resp).Filter(ctx, warnings)
			resp.Diagnostics.Append(slices.Concat(diags, more, outcome.Warnings(noun, arguments.Input.Name, shown))...)
		}
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		return
	}
	known, diags = r.withCluster(ctx, &config, d, known)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	r.hideSecrets(ctx, state, d)
	resp.Diagnostics.Append(r.Connection.UnknownDrained(ctx)...)
	unchanged := req.Plan.Raw.Equal(req.State.Raw) && d.Project.Digest == state.Digest.ValueString()
	c := r.planOf(d, state, known, !unchanged)
	if c.Outage != nil {
		resp.Diagnostics.Append(duringOutage(d.Input.Name, *c.Outage, unchanged)...)
		return
	}
	if c.Refusal != nil {
		resp.Diagnostics.Append(r.refusal(ctx, d.Input.Name, c.Refusal))
		return
	}

	r.claim(c, known)
	if _, err := stack.CheckFolders(c.FolderUses(), r.Connection.Claims.UseFolders(d.Input.Name, c.FolderUses())); err != nil {
		resp.Diagnostics.Append(r.refusal(ctx, d.Input.Name, err))
		return
	}
	next.fill(c, state)
	services := next.Services
	next.Services = withoutNewValues(services, state, c.Project)
	if state != nil {
		next.RolloutPlan = state.RolloutPlan
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)

	var warnings app.Warnings
	switch {
	case len(c.Descriptions()) > 0 || !resp.Plan.Raw.Equal(req.State.Raw):
		next.Services = services
		next.RolloutPlan = planValue(c, state, argument.EditsOf(req.Config, req.State.Raw))
		next.RestorePoints = next.plannedPoints(ctx, c, state)
		next.PointDetails = next.plannedDetails(state)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		warnings, diags = r.review(ctx, c, &next, state)
	case r.Connection.RepeatsNotes:
		warnings, diags = r.review(ctx, c, &next, state)
		diags = workload.Postpone(diags)
	default:
		warnings = slices.Concat(c.Warnings, c.WarningsWithoutChange())
	}
	resp.Diagnostics.Append(diags...)

	shown, diags := r.Notes(req, resp).Filter(ctx, warnings)
	resp.Diagnostics.Append(slices.Concat(diags, outcome.Warnings(noun, d.Input.Name, shown), r.troubles(ctx, c, known))...)
}

// planOf returns the change of a stack. edited is stack.Prior.Edited.
func (r *Resource) planOf(d *stack.Draft, state *model, known stack.Memory, edited bool) stack.Change {
	d.Drained = r.Connection.Drained
	d.Replaced = r.WasReplaced(d.Input.Name)
	d.Follow.OnlyTroubles = r.Connection.ChecksHealth
	prior := state.prior()
	if prior != nil {
		prior.Edited = edited
	}
	return d.Plan(prior, known)
}

func isMissing(file string) bool {
	_, err := os.Stat(file)
	return errors.Is(err, fs.ErrNotExist)
}

// differs reports whether an argument is known to change.
func differs(next, prior types.String) bool { return !next.IsUnknown() && !next.Equal(prior) }

// claim keeps Apps that use a new service from reporting it as missing.
func (r *Resource) claim(c stack.Change, known stack.Memory) {
	for _, s := range c.Services {
		if !s.Removed() && known.Services[s.Want.App.Name] == nil {
			r.Connection.Claims.See(s.Want.App.Name)
		}
	}
}

// review returns all warnings and errors of a change.
func (r *Resource) review(ctx context.Context, c stack.Change, next, state *model) (app.Warnings, diag.Diagnostics) {
	warnings := slices.Concat(c.Warnings, c.AllWarnings())
	found, diags := r.look(ctx, c, next, state)
	if state == nil && c.Replaced && diags.HasError() { // with -replace, Terraform would show these beside those of the update, under the same titles
		warnings = nil
	}
	warnings.Add(found...)

	if c.Unattended { // an error would also block other resources, and a destroy
		diags = workload.Postpone(diags)
	}
	return warnings, diags
}

// troubles returns the warnings about services that keep crashing or are unhealthy, and about their pools and adopted folders.
// It leaves out those that the plan changes. A start is no change: the refresh may have come between a crash and the next run.
func (r *Resource) troubles(ctx context.Context, c stack.Change, known stack.Memory) diag.Diagnostics {
	all := known.Services.WrittenFolders(ctx, r.Connection.Client)
	var pools diag.Diagnostics
	serves := map[string]bool{}
	for _, s := range c.Services {
		before := known.Services[s.Want.App.Name]
		if before == nil {
			continue
		}

		pools.Append(r.Connection.FullPools(ctx, before.Seen)...)
		if !s.Plan.ChangesInstances() && !s.IsStopped() {
			found := r.Connection.Reader.HealthWarnings(ctx, before.Seen)
			all = append(all, found...)
			serves[s.Want.App.Name] = len(found) == 0 && s.Plan.Empty() && !before.Ended
		}
	}
	if r.Connection.ChecksHealth {
		w, _ := c.Inspect(ctx, r.Connection.Reader, r.Connection.Client) // after an error, it may still have some services
		for _, want := range w.Deployment.Services {
			if serves[want.App.Name] {
				all = append(all, r.Connection.Engine.Unhealthy(ctx, stack.Kind, want.DesiredState)...)
			}
		}
	}
	return append(outcome.Warnings(noun, c.Input.Name, all), pools...)
}

// leaveUnknown plans the attributes without the files. project is empty if it is unknown.
func (m *model) leaveUnknown(project string) {
	m.ID = types.StringUnknown()
	if project != "" && !m.Name.IsUnknown() {
		m.ID = types.StringValue(project + "/" + m.Name.ValueString())
	}
	m.Network = types.StringUnknown()
	m.Drill = types.StringNull()
	m.Sandbox = types.StringNull()
	if !m.Backup.IsNull() {
		m.Drill = types.StringUnknown()
	}
	m.Digest = types.StringUnknown()
	m.NetworkStatus = types.StringValue(ready)
	m.Services = types.MapUnknown(serviceType)
	m.Endpoints = types.ListUnknown(types.StringType)
	m.RestorePoints = types.ListUnknown(types.StringType)
	m.PointDetails = types.MapUnknown(types.StringType)
	m.RolloutPlan = types.ObjectUnknown(planType)
}

// refusal returns the diagnostic for an error of stack.Change.Inspect.
func (r *Resource) refusal(ctx context.Context, name string, err error) diag.Diagnostic {
	text := fmt.Sprintf("Stack %q: %s\n\nNothing was changed.", name, outcome.Cause(err))
	switch {
	case errors.Is(err, inventory.ErrExists):
		return diag.NewErrorDiagnostic("Name in use", text)
	case errors.Is(err, inventory.ErrRefused):
		return outcome.Refusal("%s", text)
	}
	return r.Connection.Diagnose(ctx, fmt.Sprintf("check stack %q on the server", name), err)
}

func unreadAdvice(errs ...error) string {
	const need = "A stack needs it to find the image's volumes and health check. "
	switch err := errors.Join(errs...); {
	case errors.Is(err, registry.ErrRateLimit):
		return image.LimitAdvice
	case errors.Is(err, registry.ErrLogin):
		return need + "Check the name. If the image is private, set `username` and `password` in `image_remotes` of the provider, " +
			"even if the Incus server has its own login. To keep them from the server, add send_login = false."
	case errors.Is(err, registry.ErrUnreachable):
		return need + "The computer that runs Terraform has to reach the registry. Check its network, HTTPS_PROXY, and `image_remotes` of the provider."
	}
	return need + "Check the name, and `image_remotes` of the provider."
}

// look queries the server for problems that would fail the apply.
func (r *Resource) look(ctx context.Context, c stack.Change, next, state *model) (app.Warnings, diag.Diagnostics) {
	name := c.Input.Name
	w, err := c.Inspect(ctx, r.Connection.Reader, r.Connection.Client)
	if state == nil && errors.Is(err, inventory.ErrExists) { // the same apply may destroy it first
		w.Warnings.Addf("Name in use", "unless this plan replaces it, the apply fails: %s", outcome.Cause(err))
		return w.Warnings, r.checkReplacement(ctx, c, next)
	}
	if err != nil {
		return w.Warnings, diag.Diagnostics{r.refusal(ctx, name, err)}
	}

	for _, err := range w.Unread {
		w.Warnings.Addf("Update will fail", "%s %s", outcome.Cause(err), unreadAdvice(err))
	}
	var deadline time.Duration
	for _, want := range w.Deployment.Services {
		deadline = max(deadline, want.Rollout.HealthyDeadline)
	}
	w.Warnings.Add(next.limits().Warnings(state == nil, deadline)...)

	forecast, err := w.Forecast(ctx)
	w.Warnings.Add(forecast.Warnings...)
	if err != nil {
		return w.Warnings, diag.Diagnostics{r.refusal(ctx, name, err)}
	}
	more, err := operation.Check(ctx, w.Reader(), next.request(w, state), forecast.Services)
	if err != nil {
		return w.Warnings, diag.Diagnostics{r.refusal(ctx, name, err)}
	}

	warnings, diags := r.Diagnose(name, append(forecast.Problems, more...))
	w.Warnings.Add(warnings...)
	return w.Warnings, diags
}
