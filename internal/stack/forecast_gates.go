package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file holds the plan's warnings about health gates. A health gate consists of the checks that a new instance must pass before it is promoted:
// the service's health check, and HTTP requests to its pages, whose responses are compared with those of the old version.

// gatedService is a service together with the checks that decide whether its update succeeds.
type gatedService struct {
	ServiceChange
	gate  compose.Gate // the health check; zero unless the service gets a new instance and its image is known
	pages page.Pages   // the responses of the running version, with which those of the new version are compared
}

// warnOfGates describes the health gates, and warns about gates that prove little. It sends HTTP requests to the running services, but only if a
// service gets a new instance or has the argument `page`.
func (c *forecaster) warnOfGates(ctx context.Context, services []rollout.Planned) {
	hasGate := func(s ServiceChange) bool {
		return s.Plan.Has(plan.Create, plan.Replace) || s.Want.Page.Mode == page.Requested
	}
	if !slices.ContainsFunc(c.facts.change.Services, hasGate) {
		return
	}

	pages := c.engine.Pages().BaselinePages(ctx, services...)
	var all []gatedService
	for _, s := range c.facts.change.Services {
		if s.Removed() || s.StaysStopped() {
			continue
		}

		one := gatedService{ServiceChange: s, pages: pages[s.Want.App.Name]}
		if facts := c.facts.images[s.Name]; facts.Digest != "" && s.Plan.Has(plan.Create, plan.Replace) {
			_, one.gate = c.facts.builder.appOf(*s.compose, facts)
		}
		all = append(all, one)
	}
	c.warnings.Add(slices.Concat(c.facts.change.gateWarnings(all), c.facts.change.weakGateWarnings(all), missingPageWarnings(all))...)
}

// gateWarnings lists the conditions that each service must meet for the update to succeed.
func (c Change) gateWarnings(all []gatedService) app.Warnings {
	// Only a service that gets a new instance has a gate text. A mere move to another node doesn't count as an update.
	isUpdated := func(s gatedService) bool { return s.gate.Text != "" && !c.onlyChangesNodes(s.ServiceChange) }
	if c.priorState == nil || !slices.ContainsFunc(all, isUpdated) {
		return nil
	}

	var lines []string
	for _, s := range all {
		line := strings.Join(s.conditions(), ", and ")
		if broken := s.pages.Broken(); len(broken) > 0 && len(s.pages.RequirementsText()) == 0 && isUpdated(s) {
			line += fmt.Sprintf(". Its %s %s now, so it proves nothing", broken[0], broken[0].ResponseText())
		}
		if line != "" {
			lines = append(lines, s.Name+" passes if "+line)
		}
	}
	return app.Warnings{{Title: health.GateTitle, Text: strings.Join(lines, "; ") + ".", Kind: app.RoutineNotice}}
}

// conditions returns the conditions of the service's health gate as phrases, without duplicates.
func (s gatedService) conditions() []string {
	if s.gate.Text == "" {
		return s.pages.RequirementsText()
	}
	return append([]string{s.gate.Text}, slices.DeleteFunc(s.pages.RequirementsText(), func(text string) bool { return text == s.gate.Text })...)
}

// weakGateWarnings warns about services whose health gate may not detect a broken version. If such a version could damage data, the warning is more
// prominent and suggests a check for each service.
func (c Change) weakGateWarnings(all []gatedService) app.Warnings {
	var names, checks []string
	frequency := app.ShownOnce // how often the warning is shown
	for _, s := range all {
		risksData := c.replacesService(s.Name) && !c.onlyChangesNodes(s.ServiceChange) && c.canWriteData(s.ServiceChange, map[string]bool{})
		// The gate is weak if it only proves that the process runs, or, with data at risk, only that a port is open.
		isWeak := s.gate.Proof == compose.OnlyRuns || (s.gate.Proof == compose.OnlyPort && risksData)
		if !isWeak || slices.ContainsFunc(all, s.failureBreaksPageOf) { // a weak check does no harm if the check of some page would notice the failure
			continue
		}

		names = append(names, s.Name)
		if c.replacesService(s.Name) {
			frequency = app.RoutineNotice
		}
		if risksData {
			checks = append(checks, fmt.Sprintf("%q = { %s }", s.Name, s.suggestedCheck()))
		}
	}
	if len(names) == 0 {
		return nil
	}

	if len(checks) == 0 {
		text := "a service without a check counts as healthy if it keeps running. " +
			"A version that runs but doesn't work is not rolled back. Give it a healthcheck."
		return app.Warnings{{Title: health.NoCheckTitle, About: names, Text: text, Kind: frequency}}
	}
	text := health.RiskToData + "\n  overrides = { " + strings.Join(checks, ", ") + " }"
	return app.Warnings{{Title: health.NoCheckTitle, About: names, Text: text, Kind: app.ShownOnce}}
}

// suggestedCheck returns the override to suggest to the user: a page check if the service responds to HTTP, and otherwise a general health check.
func (s gatedService) suggestedCheck() string {
	if len(s.pages.Working()) > 0 {
		return `page = { host = "DOMAIN", path = "/PATH" }`
	}
	return health.AdvisedCheck
}

// failureBreaksPageOf reports whether a failure of s would break a working page of other. That is the case if other is s itself, a web server in front of
// s, or an application whose database is s.
func (s gatedService) failureBreaksPageOf(other gatedService) bool {
	switch {
	// A page that only returns an error such as 400 or 404 proves nothing, because a web server sends these even if its backend is broken.
	case !slices.ContainsFunc(other.pages, page.Page.IsAvailable):
		return false
	// The page is that of s, or is served from the network namespace that s joins.
	case other.Name == s.Name, other.Want.App.Name == s.Want.App.Container.Options.Network.JoinedInstance:
		return true
	case s.existing == nil, !slices.Contains(other.compose.Reaches, s.Name):
		return false
	}
	// other connects to s. It counts as a web server in front of s if it has no data of its own, or serves files from a volume of s.
	return s.compose.Database || !other.hasData() || s.sharesVolumeWith(other.ServiceChange)
}

// missingPageWarnings warns about each service whose argument `page` has no effect because no working page was found.
func missingPageWarnings(all []gatedService) (warnings app.Warnings) {
	for _, s := range all {
		if s.Want.Page.Mode == page.Requested && s.existing != nil && len(s.pages.Working()) == 0 {
			text := s.Name + " has the argument page, but no working page was found. Check path and host, and name its port in ports or expose."
			warnings = append(warnings, app.Warning{Title: health.NoPageTitle, Text: text})
		}
	}
	return warnings
}
