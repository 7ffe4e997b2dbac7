package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// checkRenaming is the plan of an App or an instance that gets the data of its old name.
func (p *Planning) checkRenaming() diag.Diagnostics {
	name := p.Draft.Want.App.Name
	p.Connection.Claims.See(name)
	class, known := p.Draft.Class()
	if !known {
		return nil
	}
	return checkRenamedClass(p.Noun, name, class)
}

func checkRenamedClass(noun, name string, class app.Class) (diags diag.Diagnostics) {
	if class.Rolls() {
		diags.Append(outcome.Refusal("%s %q: its instances form a cluster, whose data has their names. "+
			"Keep the name, or set renamed_from = \"\" to start without the data.\n\nNothing was changed.", noun, name))
	}
	return diags
}

// predecessor is the running workload that has the name of a new one. It is zero if there is none, or if its arguments are unknown.
type predecessor struct {
	appType, image, restorePoint string
	vm                           bool
}

func predecessorOf(now inventory.App) predecessor {
	i := now.First()
	if i == nil || now.Unfinished() {
		return predecessor{}
	}
	return predecessor{
		appType: i.Tags.Type, vm: i.VM,
		image: argument.PackedText(now.Arguments(), "image"), restorePoint: argument.PackedText(now.Arguments(), "restore_point"),
	}
}

// replacementBlocker returns the part of a change that a destroy and a creation would leave out; empty for none.
func replacementBlocker(want plan.Request, before predecessor) string {
	if before.image == "" || before.appType != want.App.Type || before.vm != want.App.VM { // no update changes the type
		return ""
	}
	if want.RestorePoint != "" && want.RestorePoint != before.restorePoint {
		return "return to restore point " + want.RestorePoint
	}

	hasData := len(want.App.Volumes) > 0 || want.App.SharesRestorePoints()
	if hasData && !want.HasImage(before.image) {
		return "roll back its new image"
	}
	return ""
}

// withKeptImages returns the reader for the plan of a creation. A plan asks only registries about images.
func (p *Planning) withKeptImages(ctx context.Context, now inventory.App, before predecessor) (*rollout.Engine, error) {
	a := p.Draft.Want.App
	if _, inRegistry := image.RegistryName(a.Image, p.Connection.Remotes); !inRegistry {
		return p.Connection.Reader, nil
	}

	imageOf := func(*inventory.Instance) string { return before.image }
	return p.Connection.Reader.WithKeptImages(ctx, rollout.Workload{Name: a.Name, Apps: []inventory.App{now}, ImageOf: imageOf})
}
