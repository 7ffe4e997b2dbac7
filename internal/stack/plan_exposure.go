package stack

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// exposureWarnings warns about existing services that more clients can reach after the change, because they join the LAN or a network shared with
// other stacks. Published ports need no warning, because the plan shows them in the attribute `endpoints`.
func (c Change) exposureWarnings() (all app.Warnings) {
	for _, s := range c.remainingServices() {
		if s.existing == nil || s.existing.record == nil {
			continue
		}
		add := func(format string, args ...any) {
			w := app.Warningf(app.ExposedTitle, format, args...)
			w.About = []string{s.Name}
			all = append(all, w)
		}

		was := s.existing.record
		if was.Config.App.Container.Options.Network.LAN == nil && s.Want.App.Container.Options.Network.LAN != nil {
			add("it joins the home network, where all its ports are open.")
		}
		for _, name := range slices.Sorted(maps.Keys(s.compose.Segment.Networks)) {
			_, wasMember := was.Access.Networks[name]
			onlyThisNetwork := map[string][]string{name: nil} // the values, which are host names, don't matter
			if !wasMember && network.AnyIsShared(c.Input.Name, onlyThisNetwork) {
				add("it joins the network %q, on which other stacks reach all its ports.", name)
			}
		}
	}
	return all
}
