package app

import (
	"context"
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
)

// ImportState implements resource.ResourceWithImportState. It reads the arguments that are stored on the App's instances. Arguments
// that are not stored, such as private files, appear as changes in the next plan.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	observed, found := r.FindImport(ctx, req, resp)
	if !found {
		return
	}
	name, project := observed.Name, r.Connection.Project
	first := observed.First()
	switch {
	case first == nil && len(observed.Hidden) > 0:
		r.ImportFailed(ctx, name, observed.HiddenError(), resp)
		return
	case first == nil:
		resp.Diagnostics.AddError("No such App", fmt.Sprintf("Project %q has no App %q, or the App is still being created. "+
			"Check the name and the project. To import an instance that this provider did not create, use the resource type homelabops_instance.", project, name))
		return
	case first.Tags.Type == machine.TypeName:
		resp.Diagnostics.AddError("Not an App", fmt.Sprintf("%s in project %q is not an App. Import it as homelabops_instance.", name, project))
		return
	}
	if !argument.Restore(ctx, &resp.State, observed.Arguments()) { // no stored arguments: use the tags
		for name, value := range map[string]string{"type": first.Tags.Type, "image_fingerprint": first.Tags.Image} {
			resp.Diagnostics.Append(resp.State.SetAttribute(ctx, path.Root(name), outcome.Text(value))...)
		}
	}
	r.RecordImported(ctx, name, resp)
}
