package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Planning holds a plan in progress. Planned values depend only on configuration and state; server checks can add only warnings and errors.
type Planning struct {
	*Resource
	Draft      *Draft
	State      Model      // empty for a new workload
	PriorDraft *Draft     // desired state of the previous apply; nil for a new workload
	Plan       *plan.Plan // nil if it depends on unknown values
	// Assumed is set if Draft has values in place of unknown ones. Such a plan gives only warnings and errors.
	Assumed bool

	Warnings app.Warnings // they become diagnostics at the end of the plan

	seen     inventory.App // the workload as the latest refresh found it
	rendered map[string]plan.Rendered
	takeover Takeover
	tag      tagPlan
	backup   Protection // as planned
}

// IsNew reports whether the plan creates the workload.
func (p *Planning) IsNew() bool { return p.PriorDraft == nil }

// ModifyPlan implements resource.ResourceWithModifyPlan.
func (r *Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	r.Plan(ctx, req, resp, r.plan)
}

func (r *Resource) plan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.Plan.Raw.IsNull() {
		return // a deletion
	}
	config, next, state := r.kind.NewModel(), r.kind.NewModel(), r.kind.NewModel()
	resp.Diagnostics.Append(req.Config.Get(ctx, config)...)
	resp.Diagnostics.Append(req.Plan.Get(ctx, next)...)
	p := &Planning{Resource: r, State: state}
	if exists := !req.State.Raw.IsNull(); exists {
		resp.Diagnostics.Append(req.State.Get(ctx, state)...)
		resp.Diagnostics.Append(r.Connection.CheckProject(r.Noun, state.Shared().ID.ValueString())...)
		defer func() { resp.Diagnostics = outcome.ExplainRemoval(resp.Diagnostics) }()
		p.PriorDraft = r.kind.DraftOfState(ctx, state)
		takeover, diags := recallTakeover(ctx, req.Private)
		resp.Diagnostics.Append(diags...)
		p.takeover = takeover
	}
	if resp.Diagnostics.HasError() {
		return
	}
	written := config.Shared().Image
	renamed := p.takeover.Pending && !written.IsUnknown() && !written.Equal(state.Shared().Image) && p.takeover.madeFrom(written.ValueString(), r.Connection)
	if renamed {
		config.Shared().Image = state.Shared().Image // the configuration uses another name for the imported image, which is not a change
	}
	p.Draft = r.kind.DraftOfConfig(ctx, config)
	if r.Connection.Known() {
		p.Draft.Want.Drained = r.Connection.Drained
	}
	resp.Diagnostics.Append(r.Connection.UnknownDrained(ctx)...)
	r.hideSecrets(ctx, p.PriorDraft, p.Draft)
	replaced := !p.IsNew() && p.Draft.replaces(p.PriorDraft)
	switch {
	case replaced:
		if why := p.whyRootDiskIsKept(ctx); why != "" {
			resp.Diagnostics.Append(outcome.Refusal("Instance %q %s, and another name or type would delete its root disk. "+
				"Restore the previous name and type, or remove the instance from state with `terraform state rm`. "+
				"To give up the root disk, set rollout = { discard = [\"/\"] }.\n\nNothing was changed.", p.PriorDraft.Want.App.Name, why))
			return
		}
		if r.Connection.Known() {
			r.Connection.Names.RecordSuccessor(p.PriorDraft.Want.App.Name, p.Draft.Want.App.Name)
		}
		// Plan a new workload. Terraform then calls ModifyPlan again, without a prior state.
		p.State, p.PriorDraft = r.kind.NewModel(), nil
	case !p.IsNew():
		seen, diags := r.recall(ctx, req.Private, state, p.PriorDraft)
		resp.Diagnostics.Append(diags...)
		p.seen = seen
		p.tag.record, diags = loadTagRecord(ctx, req.Private, p.Draft, p.PriorDraft)
		resp.Diagnostics.Append(diags...)
		p.tag.record.ApplyRetry(p.Draft.tags.Retry)
		p.checkVolumes()
	}
	if resp.Diagnostics.Append(p.Draft.Diagnostics()...); resp.Diagnostics.HasError() {
		return
	}
	p.fill(next)
	p.planDrill(next.Shared())
	if why := p.refusal(); why != "" {
		resp.Diagnostics.Append(p.refuse(why + p.downgradeAdvice(ctx)))
		return
	}
	if renamed {
		next.Shared().Image = state.Shared().Image
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, next)...)
	keepImportPlanEmpty(req, resp)
	if renamed && !resp.Plan.Raw.Equal(req.State.Raw) {
		// The resource is being updated anyway, so record the image's new name too.
		config.Shared().Image, next.Shared().Image = written, written
		next.Shared().Version = outcome.Text(r.kind.DraftOfConfig(ctx, config).Want.App.Version)
		resp.Diagnostics.Append(resp.Plan.Set(ctx, next)...)
	}
	changes := !resp.Plan.Raw.Equal(req.State.Raw)
	if changes && p.Plan != nil {
		value := planValue(p.planForDisplay(), p.IsNew(), p.State.Shared().RolloutPlan, argument.EditsOf(req.Config, req.State.Raw))
		resp.Diagnostics.Append(resp.Plan.SetAttribute(ctx, path.Root("rollout_plan"), value)...)
	}
	if replaced || resp.Diagnostics.HasError() {
		return
	}
	if p.IsNew() && p.Plan != nil {
		resp.Diagnostics.Append(RecordImages(ctx, resp.Private, p.Draft.Want.App)...)
	}
	if SuccessionIn(ctx, resp.Private).TakesOverData { // it was checked under its old name
		resp.Diagnostics.Append(p.checkRenaming()...)
		return
	}
	resp.Diagnostics.Append(r.kind.Check(p)...)
	if limits := next.Shared().timeLimits(); changes {
		resp.Diagnostics.Append(outcome.Warnings(r.Noun, p.Draft.Want.App.Name, limits.Warnings(p.IsNew(), WrittenDeadline(limits.Rollout)))...)
	}
	resp.Diagnostics.Append(p.claimPorts(ctx)...)
	resp.Diagnostics.Append(p.checkUndecided(ctx, len(argument.EditsOf(req.Config, req.State.Raw).Names) > 0)...)
	looks := (changes || r.Connection.RepeatsNotes) && r.Connection.Known() && !resp.Diagnostics.HasError()
	resp.Diagnostics.Append(p.review(ctx, looks)...)
	p.notePlacement()
	if looks && p.Plan == nil && !resp.Diagnostics.HasError() {
		resp.Diagnostics.Append(p.checkWithUnknowns(ctx, req)...)
	}
	warnings, diags := r.NotesFilter(req, resp).Filter(ctx, p.Warnings)
	resp.Diagnostics.Append(append(diags, outcome.Warnings(r.Noun, p.Draft.Want.App.Name, warnings)...)...)
}

// review returns what there is to say about the plan, and adds to p.Warnings. With looks, it asks the server for problems.
func (p *Planning) review(ctx context.Context, looks bool) (diags diag.Diagnostics) {
	if p.Plan != nil && !p.IsNew() {
		diags.Append(p.warnOfHeldUpdate()...)
		p.Warnings.Add(p.tag.decision.AgeWarnings...)
		diags.Append(p.refuseStaleVersion()...)
		diags.Append(p.troubles(ctx)...)
		diags.Append(p.audit(ctx)...)
		p.Warnings = append(p.Warnings, outcome.Downtime(p.Noun, *p.Plan, p.estimate(ctx))...)
		diags.Append(outcome.Caution(p.Noun, *p.Plan)...)
		diags.Append(outcome.Warnings(p.Noun, p.Plan.App, append(p.Plan.ManualChanges(), p.Plan.Warnings()...))...)
	}
	if looks {
		diags.Append(p.postponeTagErrors(p.look(ctx))...)
	} else {
		p.Warnings.Add(p.unreached(ctx)...)
	}
	return diags
}

func (p *Planning) refuse(why string) diag.Diagnostic {
	return outcome.Refusal("%s %q: %s\n\nNothing was changed.", p.Noun, p.Plan.App, why)
}

// replaces reports whether the change forces a new resource.
func (d *Draft) replaces(before *Draft) bool {
	is, was := d.Want.App, before.Want.App
	return d.Known("name") && is.Name != was.Name || d.Known("type") && (is.Type != was.Type || is.VM != was.VM)
}

// checkVolumes refuses changes that would lose data.
func (p *Planning) checkVolumes() {
	if !p.Draft.Known("volumes") {
		return
	}
	for _, err := range plan.CheckVolumeChange(p.PriorDraft.Want.App, p.Draft.Want.App) {
		p.Draft.Append(outcome.RefusalAt("volumes", "%s %q: %s Nothing was changed.", p.Noun, p.Draft.Want.App.Name, sentence.End(err.Error())))
	}
}

// fill plans the computed attributes.
func (p *Planning) fill(next Model) {
	d, c := p.Draft, next.Shared()
	w := &d.Want
	c.ID = p.State.Shared().ID
	if p.IsNew() {
		c.ID = types.StringUnknown()
		if d.Known("name") && p.Connection.Known() {
			c.ID = types.StringValue(p.Connection.Project + "/" + w.App.Name)
		}
	}
	c.Class = types.StringUnknown()
	if class, ok := d.Class(); ok {
		c.Class = types.StringValue(class.String())
	}
	c.Version = p.version()
	c.ImageFingerprint = types.StringUnknown()
	c.ImageDigest = types.StringNull()
	c.ImageVersion = types.StringNull()
	if w.FollowTag || !d.Known("follow_tag") {
		c.ImageDigest, c.ImageVersion = types.StringUnknown(), types.StringUnknown()
	}
	c.RolloutPlan = types.ObjectUnknown(outcome.PlanType.AttrTypes)
	next.SetReplicas(nil)
	p.kind.Fill(next, p)
	w.Prior.New = p.IsNew()
	if !p.IsNew() {
		d.follow(p.State, p.PriorDraft, p.seen)
	}
	if p.rendered = d.Render(); p.rendered == nil {
		return
	}
	plan.Recognize(p.seen, p.rendered)
	p.decideImage(c)
	next.SetReplicas(replica.Planned(p.State.Replicas(), p.withKnownVersion(), p.place()))
	if !p.IsNew() {
		c.RolloutPlan = p.State.Shared().RolloutPlan
	}
}

func (p *Planning) planDrill(next *Common) {
	prior := p.State.Shared()
	outdates := p.ReplacesInstance() && (p.Plan.RestorePoint != "" || p.Plan.Strategy == plan.MajorUpgrade || !next.Image.Equal(prior.Image))
	next.PlanDrill(prior.Protection, outdates || (p.Plan != nil && (p.Plan.Has(plan.Start) || p.Plan.ReplacesCluster())))
	p.backup = next.Protection
	if p.Plan == nil && !next.Drill.IsNull() {
		next.Drill = types.StringUnknown()
	}
}

// version returns the planned value of the attribute "version".
func (p *Planning) version() types.String {
	d, state := p.Draft, p.State.Shared()
	switch {
	case !d.Known("version"), d.Want.App.Version == "" && !d.Known("image", "type"):
		return types.StringUnknown()
	case d.Want.VersionImplied && state.Version.IsNull() && d.Want.HasImage(state.Image.ValueString()):
		return types.StringNull() // as an earlier release stored it
	}
	return outcome.Text(d.Want.App.Version)
}

// decide plans the rollout, given the workload as it was read from the server.
func (p *Planning) decide(seen inventory.App) {
	decided := plan.Decide(p.Draft.Renderer, p.Draft.Want, seen, p.rendered)
	p.Plan = &decided
}

// Mode returns the server's mode at the last refresh; empty for a new workload.
func (p *Planning) Mode() fleet.Mode {
	switch {
	case p.IsNew():
		return ""
	case len(p.seen.Nodes) > 0:
		return fleet.Cluster
	}
	return fleet.Standalone
}

// place returns what the plan knows about the nodes of new instances. An unknown deployment_mode is treated as "standalone".
func (p *Planning) place() replica.NodeFacts {
	pinned := p.Draft.Want.Replicas.PerNode || p.Draft.Mode == fleet.Standalone || !p.Draft.Known("deployment_mode")
	return replica.NodeFacts{OneNode: p.Mode() == fleet.Standalone && !p.seen.Presumed, Pinned: pinned, Usable: p.usableNodes()}
}

// usableNodes returns the online nodes of the workload's cluster group. It returns none if the plan may change that group.
func (p *Planning) usableNodes() (nodes []string) {
	if p.IsNew() || !p.Draft.Known("deployment_mode") || p.Draft.Mode != p.PriorDraft.Mode {
		return nil
	}

	group := p.Draft.Want.Group
	for node, status := range p.seen.Nodes {
		if status == app.NodeOnline && (group == "" || slices.Contains(p.seen.Groups[node], group)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// pinned returns the image fingerprint for new instances, or "" if the apply must resolve it. It prefers the image of an instance that
// already matches the configuration, as happens after an import or an interrupted apply. digest is empty unless a tag is followed.
func (p *Planning) pinned(digest string) string {
	for _, key := range p.seen.Keys() {
		for _, i := range []*inventory.Instance{p.seen.Replicas[key].Active, p.seen.Replicas[key].Candidate} {
			want, wanted := p.rendered[key]
			if wanted && i != nil && i.Tags.Spec == want.Cold && i.Tags.Image != "" && (digest == "" || i.Tags.Digest == digest) {
				return i.Tags.Image
			}
		}
	}
	state := p.State.Shared()
	if !p.IsNew() && p.Draft.Want.HasImage(state.Image.ValueString()) && (digest == "" || digest == state.ImageDigest.ValueString()) {
		return state.ImageFingerprint.ValueString()
	}
	return ""
}

// refusal returns why the plan can't be applied; empty if it can.
func (p *Planning) refusal() string {
	switch {
	case p.Plan == nil:
		return ""
	case p.takeover.Pending && p.ReplacesInstance() && !p.Draft.Want.Rollout.Accepted.Discards("/"):
		state := p.State.Shared()
		return fmt.Sprintf("it was imported, and the configuration does not match it: %s. This change would replace the instance and delete its root disk. "+
			"Change the configuration to match the instance. "+
			"With an `import` block, `terraform plan -generate-config-out=FILE` writes a matching configuration. "+
			"To give up the root disk, set rollout = { discard = [\"/\"] }.",
			strings.Join(differences(first(p.PriorDraft.Render()), first(p.rendered), state.Image.ValueString(), p.Draft.Want.App.Image), ", "))
	case p.Plan.Strategy == plan.Refused:
		versions := ""
		if p.Plan.From != p.Plan.To {
			versions = fmt.Sprintf("%s → %s (%s change): ", cmp.Or(p.Plan.From, "unknown"), cmp.Or(p.Plan.To, "unknown"), p.Plan.Change)
		}
		return versions + sentence.End(p.Plan.Reason)
	case p.Draft.Want.Relocates():
		for _, task := range p.Plan.Tasks {
			if task.Action == plan.Skip {
				return fmt.Sprintf("can't move to node %s: %s. Bring the offline node back, or restore the previous value of node.", p.Draft.Want.Node, task.Reasons[0])
			}
		}
	}
	return ""
}

// first returns the only replica of a homelabops_instance.
func first(rendered map[string]plan.Rendered) plan.Rendered {
	for _, one := range rendered {
		return one
	}
	return plan.Rendered{}
}

// ReplacesInstance reports whether the plan replaces any instance.
func (p *Planning) ReplacesInstance() bool { return p.Plan != nil && p.Plan.Has(plan.Replace) }

// CreatesInstance reports whether the plan creates any instance, including replacements.
func (p *Planning) CreatesInstance() bool {
	return p.Plan != nil && p.Plan.Has(plan.Create, plan.Replace)
}
