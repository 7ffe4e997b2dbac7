package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// exposureWarnings warns about existing services that more clients can reach after the change, because they join the LAN or a network shared with
// other stacks. Published ports need no warning, because the plan shows them in the attribute `endpoints`.
func (c Change) exposureWarnings() (all app.Warnings) {
	for _, s := range c.remainingServices() {
		if s.before == nil || s.before.record == nil || s.before.level() < compose.SwarmLevel {
			continue
		}
		add := func(format string, args ...any) {
			w := app.Warningf(app.ExposedTitle, format, args...)
			w.About = []string{s.Name}
			all = append(all, w)
		}

		was := s.before.record
		if was.Config.App.Container.Options.Network.LAN == nil && s.Want.App.Container.Options.Network.LAN != nil {
			add("it joins the home network, where all its ports are open.")
		}
		for _, name := range slices.Sorted(maps.Keys(s.service.Segment.Networks)) {
			_, wasMember := was.Access.Networks[name]
			if !wasMember && network.AnyIsShared(c.Input.Name, map[string][]string{name: nil}) {
				add("it joins the network %q, on which other stacks reach all its ports.", name)
			}
		}
	}
	return all
}
