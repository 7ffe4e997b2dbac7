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
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file has what a plan says about the health gates.

// judged is a service with all that will judge it.
type judged struct {
	ServiceChange
	gate  compose.Gate // the zero value unless it gets a new instance, whose image is known
	pages page.Pages
}

// warnOfGates asks the pages, if the plan needs them.
func (c *forecaster) warnOfGates(ctx context.Context, services []rollout.Planned) {
	isJudged := func(s ServiceChange) bool {
		return s.Plan.Has(plan.Create, plan.Replace) || s.Want.Page.Mode == page.Requested
	}
	if !slices.ContainsFunc(c.facts.change.Services, isJudged) {
		return
	}

	pages := c.engine.BaselinePages(ctx, services...)
	var all []judged
	for _, s := range c.facts.change.Services {
		if s.Removed() || s.StaysStopped() {
			continue
		}

		one := judged{ServiceChange: s, pages: pages[s.Want.App.Name]}
		if facts := c.facts.images[s.Name]; facts.Digest != "" && s.Plan.Has(plan.Create, plan.Replace) {
			_, one.gate = c.facts.resolved.appOf(*s.service, facts)
		}
		all = append(all, one)
	}
	c.warnings.Add(slices.Concat(c.facts.change.gateNotice(all), c.facts.change.weakGateNotice(all), unansweredNotices(all))...)
}

// gateNotice says how an update is judged.
func (c Change) gateNotice(all []judged) app.Warnings {
	isUpdated := func(s judged) bool { return s.gate.Text != "" && !c.onlyMoves(s.ServiceChange) }
	if c.prior == nil || !slices.ContainsFunc(all, isUpdated) {
		return nil
	}

	var lines []string
	for _, s := range all {
		line := strings.Join(s.demands(), ", and ")
		if broken := s.pages.Broken(); len(broken) > 0 && len(s.pages.RequirementsText()) == 0 && isUpdated(s) {
			line += fmt.Sprintf(". Its %s %s now, so it proves nothing", broken[0], broken[0].ResponseText())
		}
		if line != "" {
			lines = append(lines, s.Name+" passes if "+line)
		}
	}
	return app.Warnings{{Title: health.GateTitle, Text: strings.Join(lines, "; ") + ".", Kind: app.Routine}}
}

func (s judged) demands() []string {
	if s.gate.Text == "" {
		return s.pages.RequirementsText()
	}
	return append([]string{s.gate.Text}, slices.DeleteFunc(s.pages.RequirementsText(), func(text string) bool { return text == s.gate.Text })...)
}

// weakGateNotice names the services whose failure may go unnoticed. If an update can damage data that way, it is a warning of its own.
func (c Change) weakGateNotice(all []judged) app.Warnings {
	var names, checks []string
	shown := app.Once
	for _, s := range all {
		risksData := c.replaces(s.Name) && !c.onlyMoves(s.ServiceChange) && c.leadsToData(s.ServiceChange, map[string]bool{})
		isWeak := s.gate.Proof == compose.OnlyRuns || (s.gate.Proof == compose.OnlyPort && risksData)
		if !isWeak || slices.ContainsFunc(all, s.showsOnPageOf) {
			continue
		}

		names = append(names, s.Name)
		if c.replaces(s.Name) {
			shown = app.Routine
		}
		if risksData {
			checks = append(checks, fmt.Sprintf("%q = { %s }", s.Name, s.advisedCheck()))
		}
	}
	if len(names) == 0 {
		return nil
	}

	if len(checks) == 0 {
		text := "a service without a check counts as healthy if it keeps running. " +
			"A version that runs but doesn't work is not rolled back. Give it a healthcheck."
		return app.Warnings{{Title: health.NoCheckTitle, About: names, Text: text, Kind: shown}}
	}
	text := health.RiskToData + "\n  overrides = { " + strings.Join(checks, ", ") + " }"
	return app.Warnings{{Title: health.NoCheckTitle, About: names, Text: text}}
}

// advisedCheck prefers a page if the service speaks HTTP, but has no page where it was asked.
func (s judged) advisedCheck() string {
	if len(s.pages.Working()) > 0 {
		return `page = { host = "DOMAIN", path = "/PATH" }`
	}
	return health.AdvisedCheck
}

// showsOnPageOf reports whether a failure of the service would break a page: its own, that of the web server in front of it, or that of an
// application whose database it is.
func (s judged) showsOnPageOf(other judged) bool {
	switch {
	case !slices.ContainsFunc(other.pages, page.Page.IsAvailable): // a web server answers 400 and 404 by itself
		return false
	case other.Name == s.Name, other.Want.App.Name == s.Want.App.Container.Options.Network.Joins:
		return true
	case s.before == nil, !slices.Contains(other.service.Reaches, s.Name):
		return false
	}
	return s.service.Database || !other.hasData() || s.sharesVolumeWith(other.ServiceChange)
}

// unansweredNotices warns of each argument page that has no effect.
func unansweredNotices(all []judged) (warnings app.Warnings) {
	for _, s := range all {
		if s.Want.Page.Mode == page.Requested && s.before != nil && len(s.pages.Working()) == 0 {
			text := s.Name + " has the argument page, but no working page was found. Check path and host, and name its port in ports or expose."
			warnings = append(warnings, app.Warning{Title: health.NoPageTitle, Text: text})
		}
	}
	return warnings
}

// earlyClientsText says who reaches a new version before its health gate has passed; empty if no client does.
func (c Change) earlyClientsText() string {
	var stacks []string
	for _, s := range c.Services {
		if s.Plan.Has(plan.Create, plan.Replace) {
			stacks = append(stacks, s.Want.Neighbours.Stacks...)
		}
	}
	if len(stacks) == 0 {
		return ""
	}

	return fmt.Sprintf(" Over a shared network, %s can reach a new version as soon as it listens.",
		inventory.Joined(slices.Compact(slices.Sorted(slices.Values(stacks)))))
}
