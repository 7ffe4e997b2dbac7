package health

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file produces the warnings with which a plan describes the health gate of an App. Stacks reuse the exported titles and texts.
//
// Besides the health check, the gate may run the page check: HTTP requests that worked in the old version must also work in the new one. A warning marked
// app.RoutineNotice describes an ordinary update, and one marked app.ShownOnce is no longer shown after an apply.

// Titles of warnings.
const (
	GateTitle    = "Health gate"
	NoCheckTitle = "No health check"
	NoPageTitle  = "Page not checked"
)

const (
	// RiskToData is the warning for an update that can change data but has only a weak health check. AdvisedCheck follows it on the next line.
	RiskToData = "the update can change data, but the gate sees at most that a port is open. A version that runs but doesn't work is not rolled back. " +
		"Add this line, and replace the capitals so that the check fails unless the software works:"
	// AdvisedCheck is a template for the health argument, which the user can copy.
	AdvisedCheck = `health = { exec = { command = ["PROGRAM", "ARGUMENT"] } }`
)

// Update describes a planned change that gives an App new instances.
type Update struct {
	Kind        renderer.Renderer
	App         renderer.App
	Image       *app.ImageConfig // the new image's configuration; nil if it is unknown
	Pages       page.Pages       // the HTTP responses of the old version, with which the page check compares the new version
	Replaces    bool             // existing instances are replaced
	HasDowntime bool             // the plan describes an update in a warning only if it has downtime
}

// Warnings returns at most one warning. If the page check applies to an update with downtime, the warning lists what that check requires. If there is no
// page check, the warning reports that the health check from the image is missing or too weak.
func (u Update) Warnings() []inventory.Problem {
	check := checkFromImage(u.Image)
	hasPages := u.Replaces && slices.ContainsFunc(u.Pages, page.Page.IsAvailable)
	hasData := len(u.App.Volumes) > 0 || app.HasDataDisk(u.App.Devices)

	var p inventory.Problem
	switch {
	case hasPages && u.HasDowntime:
		demands := strings.Join(u.Pages.RequirementsText(), ", and ")
		p = inventory.Warning(GateTitle, "the new instance passes if it is healthy, and %s", demands).As(app.RoutineNotice)
	case hasPages, !takesCheckFromImage(u.Kind, u.App), len(check.Command) > 0: // the gate has a meaningful check
		return nil
	case u.Replaces && hasData:
		p = inventory.Warning(NoCheckTitle, "%s\n  %s\nFor a web application, use http instead of exec", RiskToData, AdvisedCheck)
	case len(check.Ports) > 0: // an open port is enough if no data is at risk
		return nil
	default:
		p = u.noCheckWarning()
	}
	p.OfImage = true // a caller that reads the image itself drops this warning, and reports its own
	return []inventory.Problem{p}
}

// noCheckWarning returns the warning for an image that provides no health check at all.
func (u Update) noCheckWarning() inventory.Problem {
	why := "the image has no HEALTHCHECK and exposes no TCP port"
	if u.Image == nil {
		why = "the provider knows no health check of this image"
	}

	p := inventory.Warning(NoCheckTitle, "%s, so an instance counts as healthy if it keeps running. "+
		"A version that runs but doesn't work is not rolled back. Set health with http, tcp or exec", why)
	if u.Replaces {
		return p.As(app.RoutineNotice)
	}
	return p.As(app.ShownOnce)
}
