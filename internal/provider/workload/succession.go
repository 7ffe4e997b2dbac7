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

// A destroy has to know whether a creation follows, so that it keeps the data and the images. Terraform doesn't say so, but it passes the
// private state from one call of a replacement to the next:
//
//  1. It plans the update. That plan notes the former name, if the name changes. A tainted resource skips this step.
//  2. It plans the creation, and drops the warnings of that plan. That plan notes what the successor needs.
//  3. It destroys the resource. The destroy reads both notes.
//
// With create_before_destroy, the creation comes first, and the apply then plans the destroy again.

const successionKey = "succession"

// Succession holds these notes. It is zero for a destroy that belongs to no replacement.
type Succession struct {
	Format int    `json:"format"`
	Former string `json:"former,omitempty"` // the name of the resource, if that changes

	// The plan of the creation sets the others.
	Name        string         `json:"name,omitempty"`    // of the successor
	Renames     bool           `json:"renames,omitempty"` // the successor gets the data of Former
	StartsEmpty bool           `json:"starts_empty,omitempty"`
	Images      []image.Wanted `json:"images,omitempty"`
	Repository  string         `json:"repository,omitempty"` // of a backup
}

// SuccessionIn returns the Succession in a private state; zero if there is none.
func SuccessionIn(ctx context.Context, private outcome.Private) (s Succession) {
	_, _ = outcome.Load(ctx, private, successionKey, &s) // the same provider has just written it
	return s
}

// Save writes the Succession to the private state of a plan.
func (s Succession) Save(ctx context.Context, private outcome.PrivateSetter) diag.Diagnostics {
	s.Format = app.Format
	return outcome.Save(ctx, private, successionKey, s)
}

// TakesOver reports whether the successor has the same name and repository as the resource in state. The destroy of a backup, a monitor or
// a network then leaves its agents alone, because the successor replaces them itself, and can roll that back.
func (s Succession) TakesOver(state tftypes.Value) bool {
	return s.Name == textOf(state, "name") && s.Repository == textOf(state, "repository")
}

// noteSuccession writes the note of step 1 or 2. It reports true for a destroy whose successor this apply has already created.
func (r *Base) noteSuccession(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) (hasSuccessor bool) {
	var s Succession
	switch c := nameChangeOf(req); {
	case c.isNew:
		s = Succession{
			Former: SuccessionIn(ctx, req.Private).Former, Name: c.name,
			Repository: textOf(req.Plan.Raw, "repository"), StartsEmpty: startsEmpty(req.Config.Raw),
		}
	case c.isDeleted && r.Connection.Known() && r.WasCreated(c.former):
		s = Succession{Name: c.former, Repository: textOf(req.State.Raw, "repository")}
		hasSuccessor = true
	case c.isRenamed():
		s = Succession{Former: c.former}
	default: // not a replacement: clear the notes that an earlier, failed one may have left
		resp.Diagnostics.Append(resp.Private.SetKey(ctx, successionKey, nil)...)
		return false
	}

	resp.Diagnostics.Append(s.Save(ctx, resp.Private)...)
	return hasSuccessor
}

// RecordImages tells the destroy of a replacement which images the planned Apps need.
func RecordImages(ctx context.Context, private Private, apps ...renderer.App) diag.Diagnostics {
	s := SuccessionIn(ctx, private)
	s.Images = nil
	for _, a := range apps {
		needsEntrypoint := a.Container.Args != nil && len(a.Container.Command) == 0
		s.Images = append(s.Images, image.Wanted{Name: a.Image, VM: a.VM, NeedsConfig: a.IsService() || needsEntrypoint})
	}
	return s.Save(ctx, private)
}

// successor describes the creation that follows the destroy of a workload. It returns nil if none follows, or if it has come first.
func (r *Base) successor(s Succession, name string) *operation.Successor {
	if s.Name == "" || r.WasCreated(s.Name) {
		return nil
	}
	return &operation.Successor{Name: s.Name, GetsData: s.Renames || s.Name == name, Images: s.Images}
}

// RefuseReplacement refuses to create an existing workload again. The text `what` completes "Only an update can".
func RefuseReplacement(what string) inventory.Problem {
	return inventory.Refusal("it exists, and this plan would recreate it. Only an update can %s. Apply that change on its own: "+
		"without -replace, a new name or running = false, and after `terraform untaint` if the resource is tainted. "+
		"If the state lacks the resource, import it first", what)
}
