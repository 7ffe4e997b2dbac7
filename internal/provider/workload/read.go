package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/diagnose"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/firewall"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Refresh implements Workload. A workload is gone only if all its instances and non-retained volumes are.
func (o *opened) Refresh(ctx context.Context) (saved any, diags diag.Diagnostics) {
	state, d := o.state, o.before
	c := state.Shared()
	name := c.Name.ValueString()
	now, err := o.observe(ctx, name, d, o.takeover, o.seen)
	if err != nil {
		return nil, diag.Diagnostics{o.Connection.Diagnose(ctx, fmt.Sprintf("refresh %s %q", o.noun, name), err)}
	}
	if err := now.CheckTags(o.Connection.Project); err != nil {
		// An error would also stop `terraform destroy`, which refreshes and plans first.
		diags.AddWarning("Invalid tag", fmt.Sprintf("%s %q: %s\n\nUntil then, the %s can be destroyed, but an apply that updates it fails.",
			o.Noun, name, outcome.Cause(err), o.noun))
	}
	diags.Append(o.warnOfGoneVolumes(ctx, now)...)
	if now.Empty() && len(now.Hidden) == 0 {
		if o.takeover.Moved {
			diags.AddError("No such instance", fmt.Sprintf("Project %q on the server at %s has no instance %q. This resource was moved from an "+
				"incus_instance, so the instance may be on another server or in another project. Check address and project in the provider configuration. "+
				"If the instance no longer exists, remove it with `terraform state rm`.", o.Connection.Project, o.Connection.Client.Address(), name))
			return nil, diags
		}
		gone, more := o.gone(ctx, state, d, now)
		if diags.Append(more...); gone || diags.HasError() {
			return nil, diags
		}
	}
	if i := now.First(); i != nil && c.ImageFingerprint.IsNull() {
		c.ImageFingerprint = outcome.Text(i.Tags.Image)
	}
	if justImported := state.Replicas() == nil; !justImported { // see keepImportPlanEmpty
		c.Version = versionOf(c, d, now)
	}
	if class, ok := d.Class(); ok {
		c.Class = types.StringValue(class.String())
	}
	c.ID = types.StringValue(o.Connection.Project + "/" + name)
	diagnose.On(o.Connection.Reader).MarkUnhealthy(ctx, now)
	diags.Append(outcome.Warnings(o.Noun, name, diagnose.On(o.Connection.Engine).MarkFaults(ctx, now))...)
	diags.Append(outcome.Warnings(o.Noun, name, o.Connection.Engine.MarkUnguarded(ctx, d.Want.DesiredState, now))...)
	lost, warnings := firewall.On(o.Connection.Reader).LostRules(ctx, now.Project, name)
	for _, l := range lost {
		if _, i := now.Find(l.Instance); i != nil {
			i.LacksRules = true
		}
	}
	diags.Append(outcome.Warnings(o.Noun, name, warnings)...)
	o.observed(ctx, state, d, o.seen, now)
	diags.Append(o.refreshTag(ctx, o.private, o.private, c, d, now)...)
	diags.Append(o.RefreshProtection(ctx, name, &c.Protection, c.Rollout, now.Project)...)
	diags.Append(outcome.SaveObserved(ctx, o.private, now)...)
	if o.takeover.Moved {
		o.takeover.Moved = false
		diags.Append(o.takeover.Remember(ctx, o.private)...)
	}
	return state, diags
}

// warnOfGoneVolumes is about the replicas that have lost their instance since the last apply. A member of a cluster gets its data from the others.
func (o *opened) warnOfGoneVolumes(ctx context.Context, now inventory.App) diag.Diagnostics {
	if class, _ := o.before.Class(); len(now.Hidden) > 0 || (class.AllowsRolling() && !now.Empty()) {
		return nil
	}

	var former []*inventory.Instance
	for key, r := range o.seen.Replicas {
		if r.Active != nil && now.Replicas[key] == nil {
			former = append(former, r.Active)
		}
	}
	return outcome.Warnings(o.Noun, now.Name, app.GoneVolumes(retained.On(o.Connection.Reader).GoneVolumes(ctx, former)))
}

// recall returns the result of the last refresh from private state. If it is missing, recall derives it from the attributes.
func (r *Resource) recall(ctx context.Context, from outcome.Private, state Model, d *Draft) (inventory.App, diag.Diagnostics) {
	a := d.Want.App
	now, kept, diags := outcome.LoadObserved(ctx, from)
	if kept || diags.HasError() {
		return now, diags
	}
	known := app.Tags{App: a.Name, Type: a.Type, Image: state.Shared().ImageFingerprint.ValueString(), Digest: state.Shared().ImageDigest.ValueString()}
	return replica.Presumed(state.Replicas(), known, d.Render()), diags
}

// observe reads a workload from the server. It also finds an imported instance that has no tags yet.
func (r *Resource) observe(ctx context.Context, name string, d *Draft, takeover Takeover, before inventory.App) (inventory.App, error) {
	if !takeover.Pending {
		return r.Connection.Reader.Observe(ctx, name, before)
	}
	rendered := d.Render()
	if rendered == nil {
		return inventory.App{}, errors.New("its state is invalid: remove it with `terraform state rm` and import it again")
	}
	return r.Connection.Reader.ObserveImported(ctx, d.Want.DesiredState, rendered, before)
}

// gone reports whether all of the workload's instances and non-retained volumes have been deleted. It requests each instance by name,
// because a listing may omit instances that the client can't access.
func (r *Resource) gone(ctx context.Context, state Model, d *Draft, now inventory.App) (bool, diag.Diagnostics) {
	var diags diag.Diagnostics
	name := d.Want.App.Name
	instances := slices.Sorted(maps.Values(replica.Expected(state.Replicas())))
	if d.Want.FixedName {
		instances = []string{name}
	}
	for _, instance := range instances {
		_, _, err := r.Connection.Client.GetInstance(ctx, instance)
		switch {
		case errors.Is(err, incus.ErrNotFound):
		case err != nil:
			diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check whether %s %q still exists", r.noun, name), err))
			return false, diags
		case d.Want.FixedName:
			diags.AddWarning("Instance is no longer managed", fmt.Sprintf("Instance %q in project %q no longer has the provider's configuration keys (user.homelab-ops.*). It is removed from state, but not deleted. Import it to manage it again.", name, r.Connection.Project))
			return true, diags
		default:
			diags.AddWarning("Instance is no longer managed", fmt.Sprintf("Instance %q in project %q no longer has the provider's configuration keys (user.homelab-ops.*). It no longer belongs to App %q, but is not deleted. If you don't need it, delete it with `incus delete`.", instance, r.Connection.Project, name))
		}
	}
	left, err := retained.On(r.Connection.Engine).Orphans(ctx, now)
	if err != nil {
		diags.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("check for remaining volumes of %s %q", r.noun, name), err))
		return false, diags
	}
	return len(left) == 0, diags
}
