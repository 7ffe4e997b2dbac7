package workload

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
)

// This file compares the names that the resources of one plan give up and want. Terraform would destroy and create the same name at once.

// nameChange holds the name of a resource before and after a plan.
type nameChange struct {
	former, name     string // empty if null or unknown
	isNew, isDeleted bool
}

func nameChangeOf(req resource.ModifyPlanRequest) nameChange {
	return nameChange{
		former: textOf(req.State.Raw, "name"), name: textOf(req.Plan.Raw, "name"), isNew: req.State.Raw.IsNull(), isDeleted: req.Plan.Raw.IsNull(),
	}
}

func (c nameChange) isRenamed() bool { return !c.isNew && c.name != "" && c.name != c.former }

// PlanName begins each plan. It notes the Succession, and refuses a plan in which one resource destroys what another one has or creates.
func (r *Base) PlanName(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	hasSuccessor := r.noteSuccession(ctx, req, resp)
	if hasSuccessor || !r.Connection.Known() {
		return
	}

	c := nameChangeOf(req)
	if c.isDeleted || c.isRenamed() {
		resp.Diagnostics.Append(r.giveUpName(ctx, c)...)
	}
	if c.name != "" {
		resp.Diagnostics.Append(r.wantName(ctx, c)...)
	}
}

// giveUpName checks the former name against the resources that were planned before this one.
func (r *Base) giveUpName(ctx context.Context, c nameChange) diag.Diagnostics {
	former := r.onServer(c.former)
	isWanted, added := r.Connection.Names.Drop(former)
	if isWanted {
		return diag.Diagnostics{r.notMoved(c.former)}
	}
	if c.isDeleted {
		return r.mayBeRenamed(ctx, []connection.Name{former}, added)
	}
	return nil
}

// wantName does the same for the planned name.
func (r *Base) wantName(ctx context.Context, c nameChange) diag.Diagnostics {
	name := r.onServer(c.name)
	dropped := r.Connection.Names.Want(name, c.isNew)
	if slices.Contains(dropped, name) {
		return diag.Diagnostics{r.notMoved(c.name)}
	}
	if c.isNew {
		return r.mayBeRenamed(ctx, dropped, []connection.Name{name})
	}
	return nil
}

const movedBlock = "moved {\n  from = OLD_ADDRESS\n  to   = NEW_ADDRESS\n}"

func (r *Base) notMoved(name string) diag.Diagnostic {
	return diag.NewErrorDiagnostic("Resource has a new address", fmt.Sprintf("%s %q: this plan destroys it at one address, and wants it at another one. "+
		"Nothing was changed.\n\nIf you have changed its label, its key or its module, add this block with both addresses. It then keeps running:\n\n%s\n\n"+
		"If the state has both addresses, run `terraform state rm OLD_ADDRESS`. If the two are different things, first apply with -target=OLD_ADDRESS. "+
		"To destroy all resources, run `terraform destroy -refresh=false`.",
		r.Noun, name, movedBlock))
}

// WasCreated reports whether this apply has created a resource of this kind with a name.
func (r *Base) WasCreated(name string) bool { return r.Connection.Names.WasCreated(r.onServer(name)) }

// WasReplaced reports whether this apply has destroyed the predecessor of a resource of this kind.
func (r *Base) WasReplaced(name string) bool { return r.Connection.Names.WasReplaced(r.onServer(name)) }

// RecordCreated records a creation for WasCreated. It does nothing after a failure, which leaves the state null.
func (r *Base) RecordCreated(state tfsdk.State) {
	if name := textOf(state.Raw, "name"); name != "" {
		r.Connection.Names.RecordCreated(r.onServer(name))
	}
}

// onServer returns the name under which the server knows a resource. An instance shares its names with Apps.
func (r *Base) onServer(name string) connection.Name {
	if r.noun == "instance" {
		return connection.Name{Kind: "App", Name: name}
	}
	return connection.Name{Kind: r.noun, Name: name}
}

// textOf returns an argument of a configuration, a plan or a state; empty if it is null or unknown.
func textOf(object tftypes.Value, name string) (text string) {
	_ = attributesOf(object)[name].As(&text)
	return text
}
