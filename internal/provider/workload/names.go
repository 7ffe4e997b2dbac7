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

// This file detects plans in which one resource gives up a name that another resource wants. That typically happens when the user changes a resource's
// address without a moved block. Terraform would then destroy and create the same name at the same time.
//
// Terraform plans each resource in a separate call, so the calls record their names in Connection.Names. The second of two conflicting calls fails.

// nameChange holds the name of a resource before and after a plan.
type nameChange struct {
	oldName, newName string // empty if null or unknown
	isNew, isDeleted bool
}

func nameChangeOf(req resource.ModifyPlanRequest) nameChange {
	return nameChange{
		oldName: stringAttribute(req.State.Raw, "name"), newName: stringAttribute(req.Plan.Raw, "name"),
		isNew: req.State.Raw.IsNull(), isDeleted: req.Plan.Raw.IsNull(),
	}
}

func (c nameChange) isRenamed() bool { return !c.isNew && c.newName != "" && c.newName != c.oldName }

// PlanName must be called at the start of each plan. It rejects a plan in which one resource destroys a name that another resource keeps or creates.
// It also records whether Terraform replaces the resource (see Succession). A replacement is no conflict, although it may destroy and create the same name.
func (r *Base) PlanName(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	hasSuccessor := r.recordSuccession(ctx, req, resp)
	if hasSuccessor || !r.Connection.Known() {
		return
	}

	c := nameChangeOf(req)
	if c.isDeleted || c.isRenamed() {
		resp.Diagnostics.Append(r.giveUpName(ctx, c)...)
	}
	if c.newName != "" {
		resp.Diagnostics.Append(r.wantName(ctx, c)...)
	}
}

// giveUpName records that the resource no longer uses its former name, and checks that name against the resources that were planned earlier.
func (r *Base) giveUpName(ctx context.Context, c nameChange) diag.Diagnostics {
	former := r.qualifiedName(c.oldName)
	isWanted, added := r.Connection.Names.Drop(former) // added holds the names of the new resources planned so far
	if isWanted {
		return diag.Diagnostics{r.missingMovedBlockError(c.oldName)}
	}
	if c.isDeleted { // one of the new resources that were planned earlier may be this resource under a new name
		return r.warnOfPossibleRename(ctx, []connection.Name{former}, added)
	}
	return nil
}

// wantName records the planned name of the resource, and checks it against the names that the resources planned earlier have given up.
func (r *Base) wantName(ctx context.Context, c nameChange) diag.Diagnostics {
	name := r.qualifiedName(c.newName)
	dropped := r.Connection.Names.Want(name, c.isNew) // the names given up so far
	if slices.Contains(dropped, name) {
		return diag.Diagnostics{r.missingMovedBlockError(c.newName)}
	}
	if c.isNew { // one of the destroyed resources may be this resource under its old name
		return r.warnOfPossibleRename(ctx, dropped, []connection.Name{name})
	}
	return nil
}

const movedBlock = "moved {\n  from = OLD_ADDRESS\n  to   = NEW_ADDRESS\n}"

func (r *Base) missingMovedBlockError(name string) diag.Diagnostic {
	return diag.NewErrorDiagnostic("Resource has a new address", fmt.Sprintf("%s %q: this plan destroys it at one address, and wants it at another one. "+
		"Nothing was changed.\n\nIf you have changed its label, its key or its module, add this block with both addresses. It then keeps running:\n\n%s\n\n"+
		"If the state has both addresses, run `terraform state rm OLD_ADDRESS`. If the two are different things, first apply with -target=OLD_ADDRESS. "+
		"To destroy all resources, run `terraform destroy -refresh=false`.",
		r.Noun, name, movedBlock))
}

// WasCreated reports whether this apply has created a resource of r's kind with the given name.
func (r *Base) WasCreated(name string) bool {
	return r.Connection.Names.WasCreated(r.qualifiedName(name))
}

// WasReplaced reports whether this apply has destroyed a resource of r's kind that the one with the given name replaces.
func (r *Base) WasReplaced(name string) bool {
	return r.Connection.Names.WasReplaced(r.qualifiedName(name))
}

// RecordCreated records a creation for WasCreated. It does nothing after a failure, which leaves the state null.
func (r *Base) RecordCreated(state tfsdk.State) {
	if name := stringAttribute(state.Raw, "name"); name != "" {
		r.Connection.Names.RecordCreated(r.qualifiedName(name))
	}
}

// qualifiedName qualifies a name with the kind of resource. Instances and Apps share one namespace on the server, so they get the same kind.
func (r *Base) qualifiedName(name string) connection.Name {
	if r.noun == "instance" {
		return connection.Name{Kind: "App", Name: name}
	}
	return connection.Name{Kind: r.noun, Name: name}
}

// stringAttribute returns a string attribute of a configuration, a plan or a state, or "" if the attribute is null or unknown.
func stringAttribute(object tftypes.Value, name string) (text string) {
	_ = attributesOf(object)[name].As(&text)
	return text
}
