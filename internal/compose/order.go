package compose

import (
	"errors"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// services converts the services that run, and sorts them. compose-go has refused cycles.
func (r *reader) services() ([]Service, error) {
	maps.DeleteFunc(r.project.Services, func(_ string, config types.ServiceConfig) bool {
		return config.GetScale() <= 0
	})
	errs := []error{r.checkProjectKeys()}
	byName := map[string]Service{}
	names := slices.Sorted(maps.Keys(r.project.Services))
	for _, name := range names {
		s, found := r.convert(r.project.Services[name])
		byName[name], errs = s, append(errs, found...)
	}
	if len(names) == 0 {
		return nil, &Error{r.shown(under(r.root, r.Files[0])), "the project has no service to run. If its services have profiles, set the variable COMPOSE_PROFILES"}
	}
	var all []Service
	added := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		if added[name] {
			return
		}
		added[name] = true
		s := byName[name]
		s.App.Upstreams = map[string]renderer.Upstream{}
		for _, other := range names {
			if r.waitsFor(s, byName[other]) {
				add(other)
				s.App.Upstreams[label(other)] = renderer.Upstream{App: byName[other].App.Name}
			}
		}
		all = append(all, s)
	}
	for _, name := range names {
		add(name)
	}
	errs = slices.Concat(errs, r.checkNetwork(all), r.checkFolders())
	return all, errors.Join(errs...)
}

// waitsFor reports whether a service starts after another one. Many files leave out depends_on for their database, because Docker restarts the
// application until the database is ready. A new instance gets only one try.
func (r *reader) waitsFor(s, other Service) bool {
	_, declared := r.project.Services[s.Name].DependsOn[other.Name]
	return declared || other.database && !s.database && len(r.project.Services[other.Name].DependsOn) == 0
}
