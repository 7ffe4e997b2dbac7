package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/identity"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/sandbox"
)

// Create implements resource.Resource. On failure, it deletes the new instances. If any are left over, it saves the workload to state
// (see rollout.Result.Remains).
func (r *Resource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	next := r.kind.NewModel()
	if resp.Diagnostics.Append(req.Plan.Get(ctx, next)...); resp.Diagnostics.HasError() {
		return
	}
	bounded, stop, diags := r.Begin(ctx, "create", types.StringNull(), next.Shared().limits())
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d, diags := r.prepare(ctx, Applied(req.Config, req.Plan), next)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d.Want.Prior.New = true
	result, diags, err := r.apply(ctx, bounded, d, &follow.Record{}, next.Shared().Protection, Protection{})
	resp.Diagnostics.Append(diags...)
	if err != nil && !result.Remains(err) {
		return
	}
	if err != nil {
		r.observed(ctx, next, d, result.App, result.App)
	} else {
		next.SetReplicas(replica.Settled(next.Replicas(), result.App))
	}
	r.settle(next, result, true)
	resp.Diagnostics.Append(r.settleTag(ctx, resp.Private, next.Shared(), d, follow.Record{}, result.App)...)
	resp.Diagnostics.Append(resp.State.Set(ctx, next)...)
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.Project, next.Shared().Name)...)
	resp.Diagnostics.Append(outcome.Remember(ctx, resp.Private, result.App)...)
}

// Update implements resource.Resource. If it fails, state keeps the old arguments, so that the next plan shows the same change. The computed
// attributes get their observed values.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	next, prior := r.kind.NewModel(), r.kind.NewModel()
	resp.Diagnostics.Append(req.Plan.Get(ctx, next)...)
	resp.Diagnostics.Append(req.State.Get(ctx, prior)...)
	if resp.Diagnostics.HasError() {
		return
	}
	bounded, stop, diags := r.Begin(ctx, "update", prior.Shared().ID, next.Shared().limits())
	defer stop()
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d, diags := r.prepare(ctx, Applied(req.Config, req.Plan), next)
	resp.Diagnostics.Append(diags...)
	takeover, diags := recallTakeover(ctx, req.Private)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	if takeover.Pending {
		prior.Shared().Image = next.Shared().Image // the plan has checked that the configured image is the imported one, perhaps under another name
		if err := r.Connection.Engine.Adopt(bounded, r.kind.Kept(ctx, prior).Want.DesiredState); err != nil {
			resp.Diagnostics.Append(outcome.Failure(ctx, r.Connection, r.Noun, err))
			return
		}
		resp.Diagnostics.Append(Takeover{}.Remember(ctx, resp.Private)...)
	}
	before := r.kind.Kept(ctx, prior)
	seen, diags := r.recall(ctx, req.Private, prior, before)
	if diags.HasError() {
		resp.Diagnostics.Append(diags...)
		return
	}
	d.follow(prior, before, seen)
	record, diags := recallTag(ctx, req.Private, d, before)
	resp.Diagnostics.Append(diags...)
	record.Retry(d.retry)
	d.expectDigest(record, next.Shared().ImageDigest.ValueString())
	rejected := record.Rejected
	result, diags, err := r.apply(ctx, bounded, d, &record, next.Shared().Protection, prior.Shared().Protection)
	resp.Diagnostics.Append(diags...)
	now := next
	switch {
	case err != nil && result.App.Replicas == nil:
		resp.Diagnostics.Append(resp.State.Set(ctx, prior)...) // the apply failed without reading the workload
		return
	case err != nil:
		now = prior
		r.observed(ctx, prior, before, seen, result.App)
		if record.Rejected != rejected {
			resp.Diagnostics.Append(rememberTag(ctx, resp.Private, record)...)
		}
	default:
		next.SetReplicas(replica.Settled(next.Replicas(), result.App))
		r.settle(next, result, false)
		if left := prior.Shared().ImageDigest.ValueString(); result.Plan.RestorePoint != "" && left != "" {
			record.Reject(left, d.retry) // or the next plan would follow the tag again
		}
		resp.Diagnostics.Append(r.settleTag(ctx, resp.Private, next.Shared(), d, record, result.App)...)
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, now)...)
	resp.Diagnostics.Append(identity.Set(ctx, resp.Identity, r.Connection.Project, now.Shared().Name)...)
	resp.Diagnostics.Append(outcome.Remember(ctx, resp.Private, result.App)...)
}

// prepare returns the desired state to apply.
func (r *Resource) prepare(ctx context.Context, written tfsdk.Config, next Model) (*Draft, diag.Diagnostics) {
	config := r.kind.NewModel()
	if diags := written.Get(ctx, config); diags.HasError() {
		return nil, diags
	}
	d := r.kind.Written(ctx, config)
	if diags := d.Diagnostics(); diags.HasError() {
		return nil, diags
	}
	if !d.Complete() {
		return nil, diag.Diagnostics{diag.NewErrorDiagnostic("Internal error", "Some arguments are unknown during the apply. Please report this as a bug.")}
	}
	if diags := r.kind.Place(ctx, d); diags.HasError() {
		return nil, diags
	}
	planned := next.Replicas()
	d.Want.Arguments = d.arguments(written)
	d.Want.Expected = plan.Expected{
		Instances: replica.Expected(planned), Generations: replica.Generations(planned), Fingerprint: next.Shared().ImageFingerprint.ValueString(),
	}
	return d, nil
}

// apply runs the rollout. The `bounded` context has the user's timeout and may expire, so failures are diagnosed with ctx.
func (r *Resource) apply(ctx, bounded context.Context, d *Draft, tag *follow.Record, next, prior Protection) (rollout.Result, diag.Diagnostics, error) {
	secrets := maskOf(d.Want)
	job := next.Job(prior, sandbox.Sandbox{Engine: r.Connection.Engine, Wants: []plan.Request{d.Want}})
	warnings, err := Prepare(secrets.In(bounded), job, prior)
	if err != nil {
		return rollout.Result{}, secrets.Diagnostics(r.Report(ctx, d.Want.App.Name, warnings, err)), err
	}
	job.Pin(&d.Want)
	result, err := job.Rehearsing().Apply(secrets.In(bounded), d.Want)
	result.Warnings = append(warnings, result.Warnings...)
	if err == nil {
		result.Warnings = append(result.Warnings, job.Finish(ctx)...)
	}
	noteRollback(ctx, tag, d, result, err)
	diags := append(outcome.Measured(r.Noun, result), r.Report(ctx, d.Want.App.Name, result.Warnings, err)...)
	return result, secrets.Diagnostics(diags), err
}

// observed updates the computed attributes, given the previous and current observations of the workload.
func (r *Resource) observed(ctx context.Context, m Model, d *Draft, before, now inventory.App) {
	rendered := d.Render()
	plan.FindDrift(now, rendered)
	r.kind.Found(ctx, m, d, before, now)
	m.SetReplicas(replica.Observed(m.Replicas(), now, rendered))
}

// settle sets the computed attributes that were unknown in the plan.
func (r *Resource) settle(m Model, result rollout.Result, created bool) {
	c := m.Shared()
	if c.ID.IsUnknown() {
		c.ID = types.StringValue(r.Connection.Project + "/" + c.Name.ValueString())
	}
	if c.ImageFingerprint.IsUnknown() {
		fingerprint := result.Fingerprint
		if i := replica.First(result.App); fingerprint == "" && i != nil {
			fingerprint = i.Tags.Image
		}
		c.ImageFingerprint = outcome.Text(fingerprint)
	}
	if c.RolloutPlan.IsUnknown() {
		c.RolloutPlan = outcome.Plan(result.Plan, created)
	}
	c.Class, c.Version = outcome.KnownOrNull(c.Class), outcome.KnownOrNull(c.Version)
	m.Settle(result.App)
}
