package workload

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Terraform never says that it replaces a resource. It plans the update, and then a creation, which gets the private state of the first plan.
// It drops the warnings of that second plan, and gives its private state to the destroy. A tainted resource has only the second plan.

const successionKey = "succession"

// Succession is what the plans of a replacement pass on. A destroy that belongs to no replacement gets none.
type Succession struct {
	Format int    `json:"format"`
	Former string `json:"former,omitempty"` // the name of the resource, if that changes

	// The plan of the creation sets the others.
	Name        string         `json:"name,omitempty"`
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

// TakesOver reports whether the successor of a backup or a monitor takes over its agents. It replaces them itself, and can roll that back.
func (s Succession) TakesOver(state tftypes.Value) bool {
	return s.Name == textOf(state, "name") && s.Repository == textOf(state, "repository")
}

// NoteImages tells the destroy of a replacement which images the planned Apps need.
func NoteImages(ctx context.Context, private Private, apps ...renderer.App) diag.Diagnostics {
	s := SuccessionIn(ctx, private)
	s.Images = nil
	for _, a := range apps {
		needsEntrypoint := a.Container.Args != nil && len(a.Container.Command) == 0
		s.Images = append(s.Images, image.Wanted{Name: a.Image, VM: a.VM, NeedsConfig: a.IsService() || needsEntrypoint})
	}
	return s.Save(ctx, private)
}

// successor returns the operation.Successor of a workload; nil if none follows its destroy. With create_before_destroy, it exists already.
func (r *Base) successor(s Succession, name string) *operation.Successor {
	if s.Name == "" || r.WasCreated(s.Name) {
		return nil
	}
	return &operation.Successor{Name: s.Name, GetsData: s.Renames || s.Name == name, Images: s.Images}
}

// WasCreated reports whether this apply has created a resource of this kind with a name.
func (r *Base) WasCreated(name string) bool { return r.Connection.Names.WasCreated(r.onServer(name)) }

// NoteCreated follows each creation. state is null if that has failed.
func (r *Base) NoteCreated(state tfsdk.State) {
	if name := textOf(state.Raw, "name"); name != "" {
		r.Connection.Names.NoteCreated(r.onServer(name))
	}
}

// textOf returns an argument of a configuration, a plan or a state; empty if it is null or unknown.
func textOf(object tftypes.Value, name string) (text string) {
	_ = attributesOf(object)[name].As(&text)
	return text
}

func (r *Base) onServer(name string) connection.Name {
	if r.noun == "instance" {
		return connection.Name{Kind: "App", Name: name}
	}
	return connection.Name{Kind: r.noun, Name: name}
}

const movedBlock = "moved {\n  from = OLD_ADDRESS\n  to   = NEW_ADDRESS\n}"

// PlanName begins each plan. It begins the Succession, and refuses a plan in which one resource destroys what another one has or creates.
// Terraform would do both at once.
func (r *Base) PlanName(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	former, name := textOf(req.State.Raw, "name"), textOf(req.Plan.Raw, "name")
	isNew, isDeleted := req.State.Raw.IsNull(), req.Plan.Raw.IsNull()
	isRenamed := !isNew && name != "" && name != former
	switch {
	case isNew:
		s := Succession{Former: SuccessionIn(ctx, req.Private).Former, Name: name, Repository: textOf(req.Plan.Raw, "repository")}
		s.StartsEmpty = startsEmpty(req.Config.Raw)
		resp.Diagnostics.Append(s.Save(ctx, resp.Private)...)
	case isDeleted && r.Connection.Known() && r.WasCreated(former):
		// With create_before_destroy, the apply plans the destroy again after the creation.
		resp.Diagnostics.Append(Succession{Name: former, Repository: textOf(req.State.Raw, "repository")}.Save(ctx, resp.Private)...)
		return
	case isRenamed:
		resp.Diagnostics.Append(Succession{Former: former}.Save(ctx, resp.Private)...)
	default: // a destroy that has failed leaves one in the state
		resp.Diagnostics.Append(resp.Private.SetKey(ctx, successionKey, nil)...)
	}
	if !r.Connection.Known() {
		return
	}

	if isDeleted || isRenamed {
		isWanted, added := r.Connection.Names.Drop(r.onServer(former))
		if isWanted {
			resp.Diagnostics.Append(r.notMoved(former))
		} else if isDeleted {
			resp.Diagnostics.Append(r.mayBeRenamed(ctx, []connection.Name{r.onServer(former)}, added)...)
		}
	}
	if name != "" {
		dropped := r.Connection.Names.Want(r.onServer(name), isNew)
		if slices.Contains(dropped, r.onServer(name)) {
			resp.Diagnostics.Append(r.notMoved(name))
		} else if isNew {
			resp.Diagnostics.Append(r.mayBeRenamed(ctx, dropped, []connection.Name{r.onServer(name)})...)
		}
	}
}

func (r *Base) notMoved(name string) diag.Diagnostic {
	return diag.NewErrorDiagnostic("Resource has a new address", fmt.Sprintf("%s %q: this plan destroys it at one address, and wants it at another one. "+
		"Nothing was changed.\n\nIf you have changed its label, its key or its module, add this block with both addresses. It then keeps running:\n\n%s\n\n"+
		"If the state has both addresses, run `terraform state rm OLD_ADDRESS`. If the two are different things, first apply with -target=OLD_ADDRESS. "+
		"To destroy all resources, run `terraform destroy -refresh=false`.",
		r.Noun, name, movedBlock))
}

// RefuseReplacement returns the problem with the creation of a workload that exists. what is the part of its change that needs the old instances.
func RefuseReplacement(what string) inventory.Problem {
	return inventory.Refusal("it exists, and this plan would recreate it. Only an update can %s. Apply that change on its own: "+
		"without -replace, a new name or running = false, and after `terraform untaint` if the resource is tainted. "+
		"If the state lacks the resource, import it first", what)
}
