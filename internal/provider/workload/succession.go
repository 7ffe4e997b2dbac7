package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file lets a destroy find out whether it is part of a replacement, in which case it must keep the data and the images for the new resource, its
// successor. Terraform doesn't tell the provider, but it passes the private state from each call of a replacement to the next:
//
//  1. Terraform plans an update. If the name changes, that plan records the former name. A tainted resource skips this step.
//  2. Terraform plans the creation, and drops the warnings of that plan. That plan records what the successor needs.
//  3. Terraform destroys the resource. The destroy reads what both plans have recorded.
//
// With create_before_destroy, the creation comes first, and the apply then plans the destroy again.

const successionKey = "succession"

// Succession is the record that the plans of a replacement leave in private state. It is zero for a destroy that is not part of a replacement.
type Succession struct {
	Format     int    `json:"format"`
	FormerName string `json:"former,omitempty"` // the old name of the resource, if the name changes

	// The remaining fields are set in step 2.
	NewName       string         `json:"name,omitempty"`         // the name of the successor
	TakesOverData bool           `json:"renames,omitempty"`      // the successor takes over the data of its old name
	StartsEmpty   bool           `json:"starts_empty,omitempty"` // the successor has renamed_from = "", so it declines the data
	Images        []image.Wanted `json:"images,omitempty"`       // the images that the successor needs
	Repository    string         `json:"repository,omitempty"`   // the successor's repository; only for homelabops_backup
}

// SuccessionIn returns the Succession in a private state, or the zero value if there is none.
func SuccessionIn(ctx context.Context, private outcome.Private) (s Succession) {
	_, _ = outcome.Load(ctx, private, successionKey, &s) // decoding can't fail, because the same provider has just written the value
	return s
}

// Save writes the Succession to the private state of a plan.
func (s Succession) Save(ctx context.Context, private outcome.PrivateSetter) diag.Diagnostics {
	s.Format = app.Format
	return outcome.Save(ctx, private, successionKey, s)
}

// KeepsNameAndRepo reports whether the successor has the same name and repository as the resource in state. The destroy of a backup, a monitor or a network
// then leaves the resource's agent containers in place, because the successor replaces them itself and can roll that back.
func (s Succession) KeepsNameAndRepo(state tftypes.Value) bool {
	return s.NewName == stringAttribute(state, "name") && s.Repository == stringAttribute(state, "repository")
}

// recordSuccession saves the Succession in step 1 or 2. It returns true if the plan is for a destroy whose successor this apply has already created, as
// happens with create_before_destroy.
func (r *Base) recordSuccession(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) (hasSuccessor bool) {
	var s Succession
	switch c := nameChangeOf(req); {
	case c.isNew: // step 2
		s = Succession{
			FormerName: SuccessionIn(ctx, req.Private).FormerName, NewName: c.newName,
			Repository: stringAttribute(req.Plan.Raw, "repository"), StartsEmpty: startsEmpty(req.Config.Raw),
		}
	case c.isDeleted && r.Connection.Known() && r.WasCreated(c.oldName): // this apply has already created a resource of the same name
		s = Succession{NewName: c.oldName, Repository: stringAttribute(req.State.Raw, "repository")}
		hasSuccessor = true
	case c.isRenamed(): // step 1
		s = Succession{FormerName: c.oldName}
	default: // not a replacement: clear the record that an earlier, failed replacement may have left
		resp.Diagnostics.Append(resp.Private.SetKey(ctx, successionKey, nil)...)
		return false
	}

	resp.Diagnostics.Append(s.Save(ctx, resp.Private)...)
	return hasSuccessor
}

// RecordImages adds the images that the planned Apps need to the Succession, so that the destroy of a replacement keeps them.
func RecordImages(ctx context.Context, private Private, apps ...renderer.App) diag.Diagnostics {
	s := SuccessionIn(ctx, private)
	s.Images = nil
	for _, a := range apps {
		// A service of a stack, and a container with args but no command, also need the image's configuration, which has the entrypoint.
		needsEntrypoint := a.Container.Args != nil && len(a.Container.Command) == 0
		s.Images = append(s.Images, image.Wanted{Name: a.Image, VM: a.VM, NeedsConfig: a.IsService() || needsEntrypoint})
	}
	return s.Save(ctx, private)
}

// successor describes the creation that follows the destroy of the named workload. It returns nil if no creation follows, or if the creation has already
// happened.
func (r *Base) successor(s Succession, name string) *operation.Successor {
	if s.NewName == "" || r.WasCreated(s.NewName) {
		return nil
	}
	return &operation.Successor{Name: s.NewName, GetsData: s.TakesOverData || s.NewName == name, Images: s.Images}
}

// RefuseReplacement returns the error for a plan that would recreate an existing workload although the change requires an update. action completes the
// sentence "Only an update can".
func RefuseReplacement(action string) inventory.Problem {
	return inventory.Refusal("it exists, and this plan would recreate it. Only an update can %s. Apply that change on its own: "+
		"without -replace, a new name or running = false, and after `terraform untaint` if the resource is tainted. "+
		"If the state lacks the resource, import it first", action)
}
