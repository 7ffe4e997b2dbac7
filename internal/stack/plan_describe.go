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

// This file has the warnings and errors of a change.

// AllWarnings returns the warnings about a plan with changes.
func (c Change) AllWarnings() app.Warnings {
	all := slices.Concat(c.modeNotices(), c.copyNotices(), c.warningsOf(c.Project.Notes), c.profileNotices(), c.exposureNotices())
	if !c.applied() && c.RestorePoint != "" && (c.prior == nil || c.RestorePoint != c.prior.RestorePoint) {
		all = append(all, app.Warning{Title: "Argument has no effect", Text: "restore_point is only recorded, because the stack is new or imported. " +
			"To return to it, remove it and apply. Then set it again."})
	}
	mounted := map[string]bool{}
	for _, s := range c.Services {
		for _, v := range s.Want.App.Volumes {
			mounted[s.Want.VolumeName("0", v)] = true
		}
	}
	for _, s := range c.Services {
		if s.before == nil {
			continue
		}
		for _, name := range s.before.Volumes {
			if !mounted[name] {
				mounted[name] = true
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

// NameService adds the name of the service to the failure of an App.
func (c Change) NameService(err error) {
	var f *rollout.Failure
	for _, s := range c.Services {
		if errors.As(err, &f) && f.App == s.Want.App.Name {
			f.Service = s.Name
		}
	}
}

func (c Change) warningsOf(notes app.Warnings) (all app.Warnings) {
	for _, note := range notes {
		if c.replaces(note.Limits) {
			note.Kind = app.Always
		}
		all = append(all, note)
	}
	return all
}

// WarningsWithoutChange returns the notes that explain why an edit of the files plans no change.
func (c Change) WarningsWithoutChange() app.Warnings {
	if !c.applied() { // an import doesn't know which notes the user has seen
		return nil
	}

	return c.warningsOf(slices.DeleteFunc(slices.Clone(c.Project.Notes), func(n app.Warning) bool {
		return !n.WithoutEffect
	}))
}

// profileNotices warns of a profile of the Compose files in the argument profiles.
func (c Change) profileNotices() app.Warnings {
	meant := slices.DeleteFunc(slices.Clone(c.Project.Inactive), func(name string) bool { return name == "default" || !slices.Contains(c.Profiles, name) })
	if len(meant) == 0 {
		return nil
	}

	names := strings.Join(meant, ",")
	return app.Warnings{app.Warningf("Compose profile is not active", "the argument profiles names profiles of Incus, so the services "+
		"of %s don't run. To run them, set variables = { COMPOSE_PROFILES = %[1]q } instead.", names)}
}

// replaces reports whether a service gets a new instance in place of one that it has.
func (c Change) replaces(service string) bool {
	return slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return s.Name == service && s.Plan.Has(plan.Replace) })
}
