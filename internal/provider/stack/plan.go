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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/diagnose"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file computes the Terraform plan of a stack. The planned values depend on the configuration, the Compose files and stack.PrivateState, which is the
// stack as the last refresh saw it. The change is then checked against the server, which only adds warnings and errors. Configurations with unknown
// values are handled in unknown.go.
//
// A draft is the arguments together with the parsed Compose files, and a change is the plan that results from a draft. Each service runs as one App.
// The variable memory is the stack.PrivateState. Of the three models, config is what the user wrote, state is the prior state (nil in a creation), and next
// is the plan that is being built.

// ModifyPlan implements resource.ResourceWithModifyPlan.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	r.Plan(ctx, req, resp, r.plan)
}

// plan is the part of ModifyPlan that is specific to stacks.
func (r *Resource) plan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.Plan.Raw.IsNull() { // a destroy
		var name string
		resp.Diagnostics.Append(req.State.GetAttribute(ctx, path.Root("name"), &name)...)
		resp.Diagnostics.Append(r.checkDeletion(ctx, name)...)
		return
	}

	var (
		config, next model
		state        *model
		memory       stack.PrivateState
		project      string
	)
	resp.Diagnostics.Append(req.Config.Get(ctx, &config)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, &next)...)
	if !req.State.Raw.IsNull() {
		var diags diag.Diagnostics
		state = &model{}
		memory, diags = loadMemory(ctx, req.Private)
		resp.Diagnostics.Append(slices.Concat(diags, req.State.Get(ctx, state), r.Connection.CheckProject(noun, state.ID.ValueString()))...)
		// If the plan is refused, also tell the user how to destroy the stack instead.
		defer func() { resp.Diagnostics = outcome.ExplainRemoval(resp.Diagnostics) }()
	}
	if r.Connection.Known() {
		project = r.Connection.Project
	}

	arguments, diags := readArguments(ctx, &config, project)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}

	// A new name or uplink forces a new resource. Terraform then calls plan a second time, without a state, for the creation.
	forcesNewResource := state != nil && (differs(config.Name, state.Name) || differs(config.Uplink, state.Uplink))
	if forcesNewResource && r.Connection.Known() {
		for appName := range memory.Services { // tell the plans of other resources that these services are replaced
			r.Connection.Names.RecordSuccessor(appName, arguments.Input.Name)
		}
	}

	// A stack that takes over the data of its old name (renamed_from) is not planned in detail. It was checked under the old name, and its node
	// depends on where the data is.
	takesOverData := workload.SuccessionIn(ctx, resp.Private).TakesOverData

	var draft *stack.Draft
	if config.isFullyKnown(ctx) && !forcesNewResource {
		draft, diags = loadDraft(ctx, arguments, memory)
		if state != nil && slices.ContainsFunc(arguments.Input.Files, isMissingFile) {
			diags = outcome.WithRemoval(diags) // a Compose file was deleted, so explain how to destroy the stack
		}
		if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
			return
		}
	}
	if draft != nil && state == nil {
		resp.Diagnostics.Append(r.recordCreation(ctx, draft, resp.Private)...)
	}

	// Without a complete plan, the computed attributes stay unknown. If unknown arguments are the only obstacle, plan as much as possible.
	if draft == nil || takesOverData || !r.Connection.Known() {
		next.setComputedUnknown(project)
		if !forcesNewResource && !takesOverData && r.Connection.Known() {
			warnings, diags := r.planWithUnknowns(ctx, req, &next, state, memory)
			shown, more := r.NotesFilter(req, resp).Filter(ctx, warnings)
			resp.Diagnostics.Append(slices.Concat(diags, more, outcome.Warnings(noun, arguments.Input.Name, shown))...)
		}
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		return
	}

	memory, diags = r.withCluster(ctx, &config, draft, memory)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	r.hideSecrets(ctx, state, draft)
	resp.Diagnostics.Append(r.Connection.UnknownDrained(ctx)...) // warns if the provider's drain_nodes names a node that doesn't exist

	unchanged := req.Plan.Raw.Equal(req.State.Raw) && draft.Project.Digest == state.Digest.ValueString()
	change := r.computeChange(draft, state, memory, !unchanged)
	if change.Outage != nil { // the stack needs a node that is offline or evacuated
		resp.Diagnostics.Append(outageDiagnostics(draft.Input.Name, *change.Outage, unchanged)...)
		return
	}
	if change.Refusal != nil {
		resp.Diagnostics.Append(r.diagnoseCheckError(ctx, draft.Input.Name, change.Refusal))
		return
	}

	r.announceNewServices(change, memory)

	// Reject copying a folder of the server into a volume if another stack in this configuration shares that folder.
	foldersOfOthers := r.Connection.Claims.UseFolders(draft.Input.Name, change.FolderUses())
	if _, err := stack.CheckFolders(change.FolderUses(), foldersOfOthers); err != nil {
		resp.Diagnostics.Append(r.diagnoseCheckError(ctx, draft.Input.Name, err))
		return
	}

	// First set the plan without the values that must not cause an update on their own: rollout_plan, and attributes that an imported state lacks. They
	// are added below if there is an update anyway.
	next.setPlannedAttributes(change, state)
	services := next.Services
	next.Services = keepImportedNulls(services, state)
	if state != nil {
		next.RolloutPlan = state.RolloutPlan
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)

	var warnings app.Warnings
	hasChanges := len(change.Descriptions()) > 0 || !resp.Plan.Raw.Equal(req.State.Raw)
	switch {
	case hasChanges:
		next.Services = services
		next.RolloutPlan = rolloutPlanValue(change, state, argument.EditsOf(req.Config, req.State.Raw))
		next.RestorePoints = next.plannedRestorePoints(ctx, change, state)
		next.PointDetails = next.plannedPointDetails(state)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, &next)...)
		warnings, diags = r.reviewChange(ctx, change, &next, state)
	case r.Connection.RepeatsNotes: // the user wants to see all warnings again, even without a change
		warnings, diags = r.reviewChange(ctx, change, &next, state)
		diags = workload.PostponeErrors(diags)
	default:
		warnings = slices.Concat(change.Warnings, change.WarningsWithoutChange())
	}
	resp.Diagnostics.Append(diags...)
	resp.Diagnostics.Append(r.checkUndecided(ctx, change, next.OccasionOf(state == nil, !unchanged))...)

	if r.Connection.Known() && !r.Connection.DescribesUpdates {
		warnings = warnings.WithoutRoutine()
	}
	shown, diags := r.NotesFilter(req, resp).Filter(ctx, warnings)
	resp.Diagnostics.Append(slices.Concat(diags, outcome.Warnings(noun, draft.Input.Name, shown), r.healthWarnings(ctx, change, memory))...)
}

// computeChange computes the change that takes the stack from state to the draft d. edited tells whether the arguments or the Compose files have
// changed since the last apply.
func (r *Resource) computeChange(d *stack.Draft, state *model, memory stack.PrivateState, edited bool) stack.Change {
	d.DrainNodes = r.Connection.Drained
	d.Replaced = r.WasReplaced(d.Input.Name)
	// The nightly job's plan is the one that checks health. It should not report that a new build is waiting for min_age.
	d.Follow.IsNightlyCheck = r.Connection.ChecksHealth
	prior := state.prior()
	if prior != nil {
		prior.Edited = edited
	}
	return d.Plan(prior, memory)
}

// checkUndecided checks that each place to which the services can write is in the stack's backups, or is excluded from them.
func (r *Resource) checkUndecided(ctx context.Context, c stack.Change, occasion workload.Occasion) diag.Diagnostics {
	scope := workload.BackupScope{Name: c.Input.Name, Backup: c.Backup, DatabaseFolders: c.Project.DatabaseFolders}
	for _, s := range c.Services {
		scope.Wants = append(scope.Wants, s.Want)
	}
	if c.IsRescue() {
		occasion = workload.Rescue
	}
	return r.CheckUndecided(ctx, scope, occasion)
}

func isMissingFile(file string) bool {
	_, err := os.Stat(file)
	return errors.Is(err, fs.ErrNotExist)
}

// differs reports whether an argument is known to change.
func differs(next, prior types.String) bool { return !next.IsUnknown() && !next.Equal(prior) }

// announceNewServices records the services that the change creates as if they were already in the state, so that the plans of Apps that use them don't
// report them as missing.
func (r *Resource) announceNewServices(c stack.Change, memory stack.PrivateState) {
	for _, s := range c.Services {
		if !s.Removed() && memory.Services[s.Want.App.Name] == nil {
			r.Connection.Claims.RecordInState(s.Want.App.Name)
		}
	}
}

// nameInUse is the title of the messages about the creation of a stack that exists already.
const nameInUse = "Name in use"

// reviewChange returns all warnings and errors of a change, including those from checks on the server.
func (r *Resource) reviewChange(ctx context.Context, c stack.Change, next, state *model) (app.Warnings, diag.Diagnostics) {
	warnings := slices.Concat(c.Warnings, c.AllWarnings())
	found, diags := r.checkOnServer(ctx, c, next, state)
	warnings.Add(found...)

	// With -replace, Terraform plans both an update and a creation. If the creation is refused, drop its other warnings, which Terraform would show
	// next to those of the update, under the same titles.
	conflict := slices.IndexFunc(warnings, func(w app.Warning) bool { return w.Title == nameInUse })
	if conflict >= 0 && diags.HasError() {
		warnings = app.Warnings{warnings[conflict]}
	}

	// Unattended means that only a moved image tag causes the update. Report errors as warnings then, because an error would also block other resources,
	// and a destroy.
	if c.Unattended {
		diags = workload.PostponeErrors(diags)
	}
	return warnings, diags
}

// healthWarnings warns about services that keep crashing or are unhealthy, about full storage pools, and about adopted folders that were modified
// after they were copied into a volume.
//
// The health of a service is not reported if the plan changes its instances. Merely starting an instance does not count as such a change, because the
// refresh may have seen the instance between a crash and its restart.
func (r *Resource) healthWarnings(ctx context.Context, c stack.Change, memory stack.PrivateState) diag.Diagnostics {
	warnings := memory.Services.WrittenFolders(ctx, r.Connection.Client)
	var poolWarnings diag.Diagnostics
	needsCheck := map[string]bool{} // by App name: the service should be running and has no known problem
	for _, s := range c.Services {
		before := memory.Services[s.Want.App.Name]
		if before == nil { // a new service
			continue
		}

		poolWarnings.Append(r.Connection.FullPools(ctx, before.Observed)...)
		if !s.Plan.ChangesInstances() && !s.IsStopped() {
			found := diagnose.On(r.Connection.Reader).HealthWarnings(ctx, before.Observed)
			warnings = append(warnings, found...)
			needsCheck[s.Want.App.Name] = len(found) == 0 && s.Plan.Empty() && !before.Ended
		}
	}

	// If the provider is configured to do so, also run the health checks now.
	if r.Connection.ChecksHealth {
		w, _ := c.Inspect(ctx, r.Connection.Reader, r.Connection.Client) // even after an error, w may contain some services
		for _, want := range w.Deployment.Services {
			if needsCheck[want.App.Name] {
				warnings = append(warnings, diagnose.On(r.Connection.Engine).WarnIfUnhealthy(ctx, stack.ServiceKind, want.DesiredState)...)
			}
		}
	}
	return append(outcome.Warnings(noun, c.Input.Name, warnings), poolWarnings...)
}

// setComputedUnknown plans the computed attributes when the change cannot be computed yet, which makes most of them unknown. project is the Incus
// project, or empty if it is not known yet.
func (m *model) setComputedUnknown(project string) {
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
	m.NetworkStatus = types.StringValue(networkReady)
	m.Services = types.MapUnknown(serviceType)
	m.Endpoints = types.ListUnknown(types.StringType)
	m.RestorePoints = types.ListUnknown(types.StringType)
	m.PointDetails = types.MapUnknown(types.StringType)
	m.RolloutPlan = types.ObjectUnknown(planType)
}

// diagnoseCheckError converts an error from planning a change, or from checking it on the server, into a diagnostic.
func (r *Resource) diagnoseCheckError(ctx context.Context, name string, err error) diag.Diagnostic {
	text := fmt.Sprintf("Stack %q: %s\n\nNothing was changed.", name, outcome.Cause(err))
	switch {
	case errors.Is(err, inventory.ErrExists):
		return diag.NewErrorDiagnostic(nameInUse, text)
	case errors.Is(err, inventory.ErrRefused):
		return outcome.Refusal("%s", text)
	}
	return r.Connection.Diagnose(ctx, fmt.Sprintf("check stack %q on the server", name), err)
}

// unreadableImageAdvice tells the user what to do about errors from reading an image's metadata from its registry.
func unreadableImageAdvice(errs ...error) string {
	const need = "A stack needs it to find the image's volumes and health check. "
	switch err := errors.Join(errs...); {
	case errors.Is(err, registry.ErrRateLimit):
		return image.LimitAdvice
	case errors.Is(err, registry.ErrLogin):
		return need + "Check the name. If the image is private, set `username` and `password` in `image_remotes` of the provider, " +
			"even if the Incus server has its own login."
	case errors.Is(err, registry.ErrUnreachable):
		return need + "The computer that runs Terraform has to reach the registry. Check its network, HTTPS_PROXY, and `image_remotes` of the provider."
	}
	return need + "Check the name, and `image_remotes` of the provider."
}

// checkOnServer queries the server for problems that would make the apply fail.
func (r *Resource) checkOnServer(ctx context.Context, c stack.Change, next, state *model) (app.Warnings, diag.Diagnostics) {
	name := c.Input.Name
	work, err := c.Inspect(ctx, r.Connection.Reader, r.Connection.Client)
	// A name conflict is only a warning, because the same apply may destroy the existing stack first.
	if state == nil && errors.Is(err, inventory.ErrExists) {
		work.Warnings.Addf(nameInUse, "unless this plan replaces it, the apply fails: %s", outcome.Cause(err))
		return work.Warnings, r.checkReplacement(ctx, c, next)
	}
	if err != nil {
		return work.Warnings, diag.Diagnostics{r.diagnoseCheckError(ctx, name, err)}
	}

	for _, err := range work.ImageErrors { // one error for each image whose metadata could not be read
		work.Warnings.Addf("Update will fail", "%s %s", outcome.Cause(err), unreadableImageAdvice(err))
	}

	// Warn if the apply would time out before the slowest service has to be healthy.
	var deadline time.Duration
	for _, want := range work.Deployment.Services {
		deadline = max(deadline, want.Rollout.HealthyDeadline)
	}
	work.Warnings.Add(next.timeouts().Warnings(state == nil, deadline)...)

	// The forecast has the findings that only a plan needs. operation.Check adds those about existing data, backups and trial runs on a copy.
	forecast, err := work.Forecast(ctx)
	work.Warnings.Add(forecast.Warnings...)
	if err != nil {
		return work.Warnings, diag.Diagnostics{r.diagnoseCheckError(ctx, name, err)}
	}
	more, err := operation.Check(ctx, work.Reader(), next.goal(work, state), forecast.Services)
	if err != nil {
		return work.Warnings, diag.Diagnostics{r.diagnoseCheckError(ctx, name, err)}
	}

	warnings, diags := r.DiagnoseProblems(name, append(forecast.Problems, more...))
	work.Warnings.Add(warnings...)
	return work.Warnings, diags
}
