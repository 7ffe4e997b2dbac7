package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/machine"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// ImportState implements resource.ResourceWithImportState. If the provider created the instance, ImportState reads the arguments stored on the
// instance. Otherwise, it derives them from the configuration of the instance.
func (r *Resource) ImportState(ctx context.Context, req resource.ImportStateRequest, resp *resource.ImportStateResponse) {
	observed, ok := r.FindImport(ctx, req, resp)
	if !ok {
		return
	}
	name, project := observed.Name, r.Connection.Project
	i := observed.First()
	switch {
	case i != nil && i.Tags.Type != machine.TypeName:
		resp.Diagnostics.AddError("Not an instance", fmt.Sprintf("%s in project %q is an App of type %s. Import it as a homelabops_app.", name, project, i.Tags.Type))
		return
	case i != nil && !argument.Restore(ctx, &resp.State, observed.Arguments()):
		resp.Diagnostics.AddError("Instance can't be imported", fmt.Sprintf("Instance %q was created by this provider, so the import needs the arguments stored on the instance. These arguments are missing or can't be read. If another version of the provider created the instance, use that version for the import. If the arguments were too large to store, the instance can't be imported.", name))
		return
	case i == nil:
		r.importUnmanaged(ctx, name, observed, resp)
	}
	if resp.Diagnostics.HasError() {
		return
	}
	r.RecordImported(ctx, name, resp)
}

// importUnmanaged imports an instance that was not created by this provider.
func (r *Resource) importUnmanaged(ctx context.Context, name string, observed inventory.App, resp *resource.ImportStateResponse) {
	raw, err := inventory.Reader{Incus: r.Connection.Client}.Unmanaged(ctx, name)
	if err != nil {
		r.ImportFailed(ctx, name, err, resp)
		return
	}
	if raw == nil && len(observed.Hidden) > 0 {
		r.ImportFailed(ctx, name, observed.HiddenError(), resp)
		return
	}
	if raw == nil {
		resp.Diagnostics.AddError("No such instance", fmt.Sprintf("Project %q has no instance %q.", r.Connection.Project, name))
		return
	}
	nothing, diags := blank(ctx, resp.State)
	if resp.Diagnostics.Append(diags...); resp.Diagnostics.HasError() {
		return
	}
	d := describe(raw, nothing, false)
	made, err := r.imageOf(ctx, raw)
	if err != nil {
		resp.Diagnostics.Append(r.Connection.Diagnose(ctx, fmt.Sprintf("read the image of instance %q", name), err))
		return
	}
	if raw.Config["image.type"] == "oci" {
		defaults, _ := r.Connection.Client.GetImageContainerConfig(ctx, made.Fingerprint) // if that fails, all values are imported
		d.readContainer(raw.Config, defaults)
	}
	if made.Fingerprint == "" {
		d.refuse("its image is unknown (volatile.base_image is not set)")
	} else {
		d.Image = types.StringValue(append(made.Images, made.Fingerprint)[0])
		for _, p := range newDraft(ctx, &d.model).Diagnostics() {
			d.refuse("%s: %s", p.Summary(), p.Detail())
		}
	}
	if len(d.problems) > 0 {
		resp.Diagnostics.AddError("Instance can't be imported", fmt.Sprintf("Instance %q has settings that homelabops_instance does not support:\n- %s\n\nNothing was changed.", name, strings.Join(d.problems, "\n- ")))
		return
	}
	resp.Diagnostics.Append(resp.State.Set(ctx, &d.model)...)
	resp.Diagnostics.Append(made.Remember(ctx, resp.Private)...)
}

// imageOf looks up an instance's image and returns its fingerprint and names.
func (r *Resource) imageOf(ctx context.Context, raw *incus.Instance) (workload.Takeover, error) {
	made := workload.Takeover{Pending: true, Fingerprint: raw.Config["volatile.base_image"]}
	if made.Fingerprint == "" {
		return made, nil
	}
	image, err := r.Connection.Client.GetImage(ctx, made.Fingerprint)
	switch {
	case errors.Is(err, incus.ErrNotFound):
		return made, nil // deleted, or expired from the cache
	case err != nil:
		return made, err
	}
	made.Images = imageNames(image, r.Connection)
	return made, nil
}

// imageNames returns the names by which a configuration can refer to an image, preferred name first.
func imageNames(image *incus.Image, c *connection.Connection) []string {
	var names []string
	if from := image.UpdateSource; from != nil {
		for _, remote := range slices.Sorted(maps.Keys(c.Remotes)) {
			if strings.TrimSuffix(c.Remotes[remote].Server, "/") == strings.TrimSuffix(from.Server, "/") {
				names = append(names, remote+":"+from.Alias)
			}
		}
	}
	for _, alias := range image.Aliases {
		names = append(names, alias.Name)
	}
	return append(names, image.Fingerprint)
}
