package stack

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// stopsService reports whether the change stops a service.
func (c *change) stopsService(s *step) bool {
	return c.stops() && (!c.alone || s.plan.Has(plan.Replace))
}

// canReplaceAlone reports whether the change replaces only services that can't touch data.
func (c *change) canReplaceAlone() bool {
	return c.stops() && !c.restores() && !slices.ContainsFunc(c.steps, func(s *step) bool {
		switch {
		case s.plan.Has(plan.Create, plan.Remove) || s.removed():
			return true
		case !s.plan.Has(plan.Replace):
			return false
		}
		return !s.keepsImage() || s.copiesFiles() || s.changesIDs() ||
			s.service.Followed || s.service.Ends == app.MustEnd || c.leadsToData(s, map[string]bool{})
	})
}

func (s *step) keepsImage() bool {
	return s.before != nil && s.before.Image == s.want.App.Image && s.moved == nil
}

// copiesFiles reports whether the provider may change a volume of the service. Only a restore point can undo that.
func (s *step) copiesFiles() bool {
	now := shortDigests(s.service.Keys)
	return len(s.want.App.Volumes) > 0 &&
		slices.ContainsFunc([]string{"files", "volumes", "modes"}, func(key string) bool { return now[key] != s.before.Keys[key] })
}

// changesIDs reports whether the volumes of the service may need other settings, which Incus changes only while nothing uses them.
func (s *step) changesIDs() bool {
	return len(s.want.App.Volumes) > 0 && (volume.HasOwnIDs(s.want.App.Config) || !slices.Equal(s.want.App.Profiles, []string{"default"}))
}

// leadsToData reports whether a service can write to a volume or a folder, itself or through the services that it reaches.
func (c *change) leadsToData(s *step, seen map[string]bool) bool {
	if seen[s.name] || s.removed() {
		return false
	}
	seen[s.name] = true
	for key := range c.overrides[s.name].config {
		if strings.HasPrefix(key, "environment.") { // it may name any service
			return true
		}
	}
	return app.HasDataDisk(s.want.App.Devices) || slices.ContainsFunc(s.want.App.Volumes, func(v renderer.Volume) bool { return !v.ReadOnly }) ||
		slices.ContainsFunc(c.steps, func(other *step) bool {
			return slices.Contains(s.service.Reaches, other.name) && c.leadsToData(other, seen)
		})
}
