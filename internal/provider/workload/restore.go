package workload

import (
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func restorePointAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "[Restore point](../guides/volumes.md#return-to-an-earlier-version) to return to, together with its `image`. " +
			"`backup.<ID>` is a backup. It acts once, when you set or change it on an existing resource.",
		Validators: NotEmpty,
	}
}

// warnOfRename warns if a new name gives a workload new volumes.
func (p *Planning) warnOfRename() (diags diag.Diagnostics) {
	was, is := p.Before.Want.App, p.Draft.Want.App
	managed := slices.ContainsFunc(was.Volumes, func(v renderer.Volume) bool { return v.Existing == "" })
	if managed && p.Draft.Known("name") && is.Name != was.Name {
		diags.AddWarning("The renamed resource starts without data", fmt.Sprintf("%s %q gets new, empty volumes. Those of %q are kept, "+
			"unless they have retain = false. To keep using them, keep the name.", p.Noun, is.Name, was.Name))
	}
	return diags
}

// warnOfIdleRestorePoint warns if restore_point is only recorded, because the workload is created or was just imported.
func (p *Planning) warnOfIdleRestorePoint() (diags diag.Diagnostics) {
	want := p.Draft.Want
	if want.RestorePoint == "" || (!p.New() && (want.RestorePoint == p.Before.Want.RestorePoint || want.RestorePoint != want.Prior.RestorePoint)) {
		return nil
	}
	diags.AddAttributeWarning(path.Root("restore_point"), "Argument has no effect", fmt.Sprintf("%s %q: restore_point is only recorded by a "+
		"creation, and by the first apply after an import. No data is restored. To return to %s, first apply a change without restore_point "+
		"and with the present image. Then set both.", p.Noun, want.App.Name, want.RestorePoint))
	return diags
}
