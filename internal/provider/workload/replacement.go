package workload

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has checks for the plan of a creation that follows an existing App or instance, either under a new name or as a replacement under the same
// name.

// checkRenaming runs instead of the usual checks if the new App or instance takes over the data of its old name.
func (p *Planning) checkRenaming() diag.Diagnostics {
	name := p.Draft.Want.App.Name
	p.Connection.Claims.RecordInState(name) // tell the plans of other Apps that this configuration has an App with the new name
	class, known := p.Draft.Class()
	if !known {
		return nil
	}
	return checkRenamedClass(p.Noun, name, class)
}

// checkRenamedClass rejects the rename of a workload whose instances form a cluster, because the cluster's data contains their names.
func checkRenamedClass(noun, name string, class app.Class) (diags diag.Diagnostics) {
	if class.AllowsRolling() { // only clusters are updated one replica at a time with old and new instances running together
		diags.Append(outcome.Refusal("%s %q: its instances form a cluster, whose data has their names. "+
			"Keep the name, or set renamed_from = \"\" to start without the data.\n\nNothing was changed.", noun, name))
	}
	return diags
}

// predecessor describes the existing workload that has the same name as the workload to be created. It is zero if there is no such workload. image and
// restorePoint come from the arguments that are stored on its instances, and are empty if those are unknown.
type predecessor struct {
	appType, image, restorePoint string
	isVM                         bool
}

func predecessorOf(observed inventory.App) predecessor {
	i := observed.First()
	if i == nil || observed.Unfinished() { // a workload whose creation never finished doesn't count
		return predecessor{}
	}
	return predecessor{
		appType: i.Tags.Type, isVM: i.VM,
		image: argument.PackedText(observed.Arguments(), "image"), restorePoint: app.PointName(argument.PackedText(observed.Arguments(), "restore_point")),
	}
}

// replacementBlocker checks whether destroying and creating the workload would skip something that only an update does, such as restoring data. It returns
// that action as a phrase for RefuseReplacement, or "" if the replacement can go ahead.
func replacementBlocker(want plan.Request, before predecessor) string {
	if before.image == "" || before.appType != want.App.Type || before.isVM != want.App.VM { // an update can't change the type, so it is no alternative
		return ""
	}
	if want.RestorePoint != "" && want.RestorePoint != before.restorePoint {
		return "return to restore point " + want.RestorePoint
	}

	// An App that shares its restore points with other Apps, such as a service of a stack, may change their data.
	hasData := len(want.App.Volumes) > 0 || want.App.SharesRestorePoints()
	if hasData && !want.HasImage(before.image) {
		return "roll back its new image"
	}
	return ""
}

// withKeptImages returns the read-only engine with which to plan a creation. It takes into account the images that the predecessor keeps on the server.
// That only matters for an image from a registry, because a plan doesn't look up other images.
func (p *Planning) withKeptImages(ctx context.Context, observed inventory.App, before predecessor) (*rollout.Engine, error) {
	a := p.Draft.Want.App
	if _, inRegistry := image.RegistryName(a.Image, p.Connection.Remotes); !inRegistry {
		return p.Connection.Reader, nil
	}

	imageOf := func(*inventory.Instance) string { return before.image }
	return retained.On(p.Connection.Reader).WithKeptImages(ctx, retained.Workload{Name: a.Name, Apps: []inventory.App{observed}, ImageOf: imageOf})
}
