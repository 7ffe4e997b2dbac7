package health

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file has what a plan says about the gate of an App. A stack uses the same words.

// Titles of warnings.
const (
	GateTitle    = "Health gate"
	NoCheckTitle = "No health check"
	NoPageTitle  = "Page not checked"
)

const (
	// RiskToData is followed by a line with AdvisedCheck.
	RiskToData = "the update can change data, but the gate sees at most that a port is open. A version that runs but doesn't work is not rolled back. " +
		"Add this line, and replace the capitals so that the check fails unless the software works:"
	// AdvisedCheck is the argument that gives a workload a check.
	AdvisedCheck = `health = { exec = { command = ["PROGRAM", "ARGUMENT"] } }`
)

// Update holds the inputs for the notices of an App that gets new instances.
type Update struct {
	Kind        renderer.Renderer
	App         renderer.App
	Image       *app.ImageConfig // nil if it is unknown
	Pages       page.Pages       // of the old version
	Replaces    bool
	HasDowntime bool // only then does the plan have a warning that describes the update
}

// Warnings says that pages will judge the new instances, or else warns if their image has too weak a check.
func (u Update) Warnings() []inventory.Problem {
	c := checkOfImage(u.Image)
	hasPages := u.Replaces && slices.ContainsFunc(u.Pages, page.Page.IsAvailable)
	hasData := len(u.App.Volumes) > 0 || app.HasDataDisk(u.App.Devices)

	var p inventory.Problem
	switch {
	case hasPages && u.HasDowntime:
		demands := strings.Join(u.Pages.RequirementsText(), ", and ")
		p = inventory.Warning(GateTitle, "the new instance passes if it is healthy, and %s", demands).As(app.Routine)
	case hasPages, !usesImage(u.Kind, u.App), len(c.Command) > 0:
		return nil
	case u.Replaces && hasData:
		p = inventory.Warning(NoCheckTitle, "%s\n  %s\nFor a web application, use http instead of exec", RiskToData, AdvisedCheck)
	case len(c.Ports) > 0:
		return nil
	default:
		p = u.unchecked()
	}
	p.OfImage = true
	return []inventory.Problem{p}
}

func (u Update) unchecked() inventory.Problem {
	why := "the image has no HEALTHCHECK and exposes no TCP port"
	if u.Image == nil {
		why = "the provider knows no health check of this image"
	}

	p := inventory.Warning(NoCheckTitle, "%s, so an instance counts as healthy if it keeps running. "+
		"A version that runs but doesn't work is not rolled back. Set health with http, tcp or exec", why)
	if u.Replaces {
		return p.As(app.Routine)
	}
	return p.As(app.Once)
}
