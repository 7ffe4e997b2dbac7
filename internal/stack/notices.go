package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file has the warnings about the Compose files.

func (c Change) warningsOf(notes []compose.Note) (all []plan.Warning) {
	for _, note := range notes {
		w := plan.Warning{Title: note.Title, Text: note.Text}
		if !note.Mistake && !c.replaces(note.Limits) {
			w.Kind = inventory.Once
		}
		all = append(all, w)
	}
	return all
}

// NoticesWithoutChange returns the notes that explain why an edit of the files plans no change.
func (c Change) NoticesWithoutChange() []plan.Warning {
	if !c.applied() { // an import doesn't know which notes the user has seen
		return nil
	}

	return c.warningsOf(slices.DeleteFunc(slices.Clone(c.Project.Notes), func(n compose.Note) bool {
		return n.Title != compose.Ignored && n.Title != compose.NotRead
	}))
}

// profileNotices warns of a profile of the Compose files in the argument profiles.
func (c Change) profileNotices() []plan.Warning {
	meant := slices.DeleteFunc(slices.Clone(c.Project.Inactive), func(name string) bool { return name == "default" || !slices.Contains(c.Profiles, name) })
	if len(meant) == 0 {
		return nil
	}

	names := strings.Join(meant, ",")
	return []plan.Warning{{Title: "Compose profile is not active", Text: fmt.Sprintf("the argument profiles names profiles of Incus, so the services "+
		"of %s don't run. To run them, set variables = { COMPOSE_PROFILES = %[1]q } instead.", names)}}
}

// noteChecks logs the health check of a service that gets a new instance, and warns if a VPN lacks one.
func (w *Work) noteChecks(ctx context.Context, s ServiceChange, gate compose.Gate) {
	facts := w.facts[s.Name]
	if facts.Digest == "" {
		return
	}

	if w.overridden(*s.service).Unguarded(facts) {
		w.Warnings.Addf("VPN without a health check", "the services on the network of %s may start before its tunnel is up, and then connect directly. "+
			"Give it a health check with a command that passes only when the tunnel works.", s.Name)
	}
	if !s.Plan.Has(plan.Create, plan.Replace) {
		return
	}

	w.engine.Instances().Log(ctx, fmt.Sprintf("%s is healthy if %s", s.Want.App.Name, gate.Text), nil)
}

// replaces reports whether a service gets a new instance in place of one that it has.
func (c Change) replaces(service string) bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Name == service && s.Plan.Has(plan.Replace) })
}
