package stack

import (
	"errors"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file collects the warnings that follow from a Change alone, without querying the server.

// AllWarnings returns the warnings to show when the plan contains changes.
func (c Change) AllWarnings() app.Warnings {
	all := slices.Concat(c.copyWarnings(), c.warningsOf(c.Project.Notes), c.profileWarnings(), c.exposureWarnings())
	// restore_point was newly set for a stack that has never been applied.
	if !c.wasApplied() && c.RestorePoint != "" && (c.priorState == nil || c.RestorePoint != c.priorState.RestorePoint) {
		all = append(all, app.Warning{Title: "Argument has no effect", Text: "restore_point is only recorded, because the stack is new or imported. " +
			"To return to it, remove it and apply. Then set it again."})
	}

	mounted := map[string]bool{}
	for _, s := range c.Services {
		for _, v := range s.Want.App.Volumes {
			mounted[s.Want.VolumeName("0", v)] = true // a volume of the stack has the same name for every replica key
		}
	}
	for _, s := range c.Services {
		if s.existing == nil {
			continue
		}
		for _, name := range s.existing.Volumes {
			if !mounted[name] {
				mounted[name] = true // warn only once
				all = append(all, app.Warningf(volume.Kept, "no service mounts volume %s any more. It is kept with its data. "+
					"If you have renamed a service, a volume or a folder, the new one starts empty.", name))
			}
		}
		for _, w := range s.Plan.ManualChanges() {
			all = append(all, app.Warningf(w.Title, "service %s: %s", s.Name, w.Text))
		}
	}
	return all
}

// NameService sets the service name in err if it is a rollout.Failure of one of the stack's Apps.
func (c Change) NameService(err error) {
	var f *rollout.Failure
	for _, s := range c.Services {
		if errors.As(err, &f) && f.App == s.Want.App.Name {
			f.Service = s.Name
		}
	}
}

// warningsOf returns the given warnings from the Compose loader. A warning about a limitation of a service's updates is always shown if that service
// is replaced.
func (c Change) warningsOf(notes app.Warnings) (all app.Warnings) {
	for _, note := range notes {
		if c.replacesService(note.LimitedService) { // Limits names the service whose updates the warning is about
			note.Kind = app.ShownAlways
		}
		all = append(all, note)
	}
	return all
}

// WarningsWithoutChange returns the warnings that explain why an edit of the Compose files results in an empty plan.
func (c Change) WarningsWithoutChange() app.Warnings {
	if !c.wasApplied() { // after an import, it is unknown which warnings the user has already seen
		return nil
	}

	return c.warningsOf(slices.DeleteFunc(slices.Clone(c.Project.Notes), func(n app.Warning) bool {
		return !n.WithoutEffect
	}))
}

// profileWarnings warns if the argument `profiles`, which is for Incus profiles, contains the name of an inactive Compose profile.
func (c Change) profileWarnings() app.Warnings {
	composeProfiles := slices.DeleteFunc(slices.Clone(c.Project.InactiveProfiles), func(name string) bool {
		return name == "default" || !slices.Contains(c.Profiles, name) // "default" is also the usual Incus profile
	})
	if len(composeProfiles) == 0 {
		return nil
	}

	names := strings.Join(composeProfiles, ",")
	return app.Warnings{app.Warningf("Compose profile is not active", "the argument profiles names profiles of Incus, so the services "+
		"of %s don't run. To run them, set variables = { COMPOSE_PROFILES = %[1]q } instead.", names)}
}

// replacesService reports whether the change replaces an instance of the named service.
func (c Change) replacesService(service string) bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Name == service && s.Plan.Has(plan.Replace) })
}
