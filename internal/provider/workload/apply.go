package workload

import (
	"cmp"
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// opened is an App or an instance in one call of Terraform.
type opened struct {
	*Resource
	next, state Model // either may be nil; see Stored
	private     Private

	// Only with a state.
	before   *Draft        // the desired state of the previous apply
	seen     inventory.App // at the last refresh
	takeover Takeover

	// Set by Goal.
	draft *Draft
	tag   follow.Record
}

// Open implements Opener.
func (r *Resource) Open(ctx context.Context, stored Stored) (Workload, diag.Diagnostics) {
	o := &opened{Resource: r, private: stored.Private}
	var diags, more diag.Diagnostics
	if stored.Plan != nil {
		o.next = r.kind.NewModel()
		diags.Append(stored.Plan.Get(ctx, o.next)...)
	}
	if stored.State == nil {
		return o, diags
	}
	o.state = r.kind.NewModel()
	if diags.Append(stored.State.Get(ctx, o.state)...); diags.HasError() {
		return o, diags
	}
	o.takeover, more = recallTakeover(ctx, o.private)
	diags.Append(more...)
	if o.takeover.Pending && o.next != nil {
		o.state.Shared().Image = o.next.Shared().Image // the plan has checked that the configured image is the imported one, perhaps under another name
	}
	o.before = r.kind.DraftOfState(ctx, o.state)
	r.hideSecrets(ctx, o.before, nil)
	o.seen, more = r.recall(ctx, o.private, o.state, o.before)
	return o, append(diags, more...)
}

// Header implements Workload.
func (o *opened) Header() Header {
	c := cmp.Or(o.next, o.state).Shared()
	return Header{ID: cmp.Or(o.state, o.next).Shared().ID, Name: c.Name, Limits: c.timeLimits()}
}

// adopt gives an imported instance the provider's tags, without which the engine doesn't know it.
func (o *opened) adopt(ctx context.Context) diag.Diagnostics {
	if !o.takeover.Pending {
		return nil
	}
	if err := o.Connection.Engine.Adopt(ctx, o.before.Want.DesiredState); err != nil {
		return diag.Diagnostics{outcome.Failure(context.WithoutCancel(ctx), o.Connection, o.Noun, err)}
	}
	return Takeover{}.Remember(ctx, o.private)
}

// Goal implements Workload.
func (o *opened) Goal(ctx context.Context, written tfsdk.Config) (operation.Goal, diag.Diagnostics) {
	d, diags := o.prepare(ctx, written, o.next)
	if diags.HasError() {
		return operation.Goal{}, diags
	}
	o.draft = d
	o.hideSecrets(ctx, o.before, d)
	d.Want.Prior.New = o.state == nil
	d.Want.Prior.Replaced = o.WasReplaced(d.Want.App.Name)
	var prior Protection
	if o.state != nil {
		if diags.Append(o.adopt(ctx)...); diags.HasError() {
			return operation.Goal{}, diags
		}
		prior = o.state.Shared().Protection
		d.follow(o.state, o.before, o.seen)
		var more diag.Diagnostics
		o.tag, more = loadTagRecord(ctx, o.private, d, o.before)
		diags.Append(more...)
		o.tag.ApplyRetry(d.tags.Retry)
		d.expectDigest(o.tag, o.next.Shared().ImageDigest.ValueString())
		d.keepRunningVersion(o.tag, o.next.Shared().ImageDigest.ValueString(), o.seen)
	}
	q := o.next.Shared().BackupGoal(prior)
	q.App = &d.Want
	return q, diags
}

// Record implements Workload.
func (o *opened) Record(ctx context.Context, report operation.Report) (saved any, diags diag.Diagnostics) {
	if len(report.Results) == 0 {
		return nil, nil
	}
	result := report.Results[0]
	d := o.draft
	rejected := o.tag.Rejected
	if result.Plan.ChangesDigest(d.Want.Expected) && o.tag.Latest.Digest != "" {
		d.tags.RejectFailed(ctx, report.Err, &o.tag, d.Want)
	}
	for _, line := range outcome.Measured(result) {
		o.Connection.Engine.Log(ctx, line, nil)
	}
	switch {
	case report.Committed:
		o.next.SetReplicas(replica.Settled(o.next.Replicas(), result.App))
		o.next.Shared().RecordDrill(report)
		o.noteReturn(result)
	case o.state == nil && report.MustSaveState():
		o.observed(ctx, o.next, d, result.App, result.App)
	case o.state == nil, result.App.Replicas == nil: // the apply may have failed without reading the workload
		return nil, diags
	default:
		o.observed(ctx, o.state, o.before, o.seen, result.App)
		if o.tag.Rejected != rejected {
			diags.Append(saveTagRecord(ctx, o.private, o.tag)...)
		}
		return o.state, append(diags, outcome.SaveObserved(ctx, o.private, result.App)...)
	}
	o.settle(o.next, result, o.state == nil)
	diags.Append(o.recordTagAfterApply(ctx, o.private, o.next.Shared(), d, o.tag, result.App)...)
	return o.next, append(diags, outcome.SaveObserved(ctx, o.private, result.App)...)
}

// noteReturn rejects the build that a return to a restore point has left. Otherwise the next plan would follow the tag again.
func (o *opened) noteReturn(result rollout.Result) {
	if o.state == nil || result.Plan.RestorePoint == "" || result.Plan.ReplacesCluster() {
		return
	}
	if left := o.state.Shared().ImageDigest.ValueString(); left != "" {
		o.tag.Reject(left, o.draft.tags.Retry)
	}
}

// Removal implements Workload.
func (o *opened) Removal(ctx context.Context) (operation.Removal, diag.Diagnostics) {
	c := o.state.Shared()
	q := c.Removal(c.Name.ValueString(), c.Rollout)
	o.seen.Name = q.Owner
	q.Apps = []inventory.App{o.seen}
	q.Images = map[string]string{q.Owner: o.before.Want.App.Image}
	q.ImageOf = func(i *inventory.Instance) string {
		if i.Tags.Image != c.ImageFingerprint.ValueString() { // an apply was killed before it saved the state
			return ""
		}
		return c.Image.ValueString()
	}
	return q, o.adopt(ctx)
}

// prepare returns the desired state to apply.
func (r *Resource) prepare(ctx context.Context, written tfsdk.Config, next Model) (*Draft, diag.Diagnostics) {
	config := r.kind.NewModel()
	if diags := written.Get(ctx, config); diags.HasError() {
		return nil, diags
	}
	d := r.kind.DraftOfConfig(ctx, config)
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
	d.Want.Drained = r.Connection.Drained
	d.Want.Arguments = d.arguments(written)
	d.Want.Expected = plan.Expected{
		Instances: replica.Expected(planned), Generations: replica.Generations(planned), Fingerprint: next.Shared().ImageFingerprint.ValueString(),
	}
	return d, nil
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
		if i := result.App.First(); fingerprint == "" && i != nil {
			fingerprint = i.Tags.Image
		}
		c.ImageFingerprint = outcome.Text(fingerprint)
	}
	if c.RolloutPlan.IsUnknown() {
		c.RolloutPlan = planValue(result.Plan, created, c.RolloutPlan, argument.Edits{})
	}
	c.Class, c.Version = outcome.KnownOrNull(c.Class), outcome.KnownOrNull(c.Version)
	m.Settle(result.App)
}
