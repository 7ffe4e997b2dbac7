package workload

import (
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

func restorePointAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "[Restore point](../guides/restore.md#return-to-an-earlier-state) to return to, together with its `image`. " +
			"`backup.<ID>` is a backup, and an App of the type `postgres` also takes a [moment](../guides/point-in-time.md). " +
			"It acts once, when you set or change it on an existing resource.",
		Validators: NotEmpty,
	}
}

// restorePoint reads the argument restore_point, and returns the name of the restore point that it stands for.
func (d *Draft) restorePoint(c *Common) string {
	text := d.Text("restore_point", c.RestorePoint)
	if !app.IsMoment(text) {
		return text
	}
	if _, err := app.ParseMoment(text); err != nil {
		d.Refuse(path.Root("restore_point"), "Invalid moment", "%s.", err)
	}
	return app.PointName(text)
}

// warnOfIneffectiveRestorePoint warns if the user sets restore_point on a workload that is being created or was just imported. In both cases the value is
// only recorded, and no data is restored.
func (p *Planning) warnOfIneffectiveRestorePoint() (diags diag.Diagnostics) {
	want := p.Draft.Want
	if want.RestorePoint == "" {
		return nil
	}

	// p.PriorDraft holds the value in the state, and want.Prior the value that the apply compares with. They differ only after an import, when want.Prior gets
	// the configured value so that no data is restored.
	isIgnored := p.IsNew() || (want.RestorePoint != p.PriorDraft.Want.RestorePoint && want.RestorePoint == want.Prior.RestorePoint)
	if !isIgnored {
		return nil
	}

	diags.AddAttributeWarning(path.Root("restore_point"), "Argument has no effect", fmt.Sprintf("%s %q: restore_point is only recorded by a "+
		"creation, and by the first apply after an import. No data is restored. To return to %s, first apply a change without restore_point "+
		"and with the present image. Then set both.", p.Noun, want.App.Name, want.RestorePoint))
	return diags
}
