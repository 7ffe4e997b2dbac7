package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// buildProject converts the merged Compose files, a tree of plain maps, into a validated project, and rejects dependency cycles.
//
// compose-go 2.16 searches for cycles by following every path through the dependencies, and 50 services can have billions of paths. To avoid that,
// buildProject lets compose-go validate a copy without the dependencies between enabled services. It then checks those dependencies with findCycle,
// and adds them back.
func (r *reader) buildProject(details types.ConfigDetails) (*types.Project, error) {
	copyOfModel := func() map[string]any { return asMap(mapStrings(r.rawProject, strings.Clone)) } // ModelToProject changes its argument
	options := loader.ToOptions(&details, []func(*loader.Options){r.configureLoader})
	options.SkipConsistencyCheck = true
	unvalidated, err := loader.ModelToProject(copyOfModel(), options, details)
	if err != nil {
		return nil, err
	}

	isEnabled := func(name string, _ any) bool { return unvalidated.Services[name].Name != "" }
	model := copyOfModel()
	for _, service := range asMap(model["services"]) {
		maps.DeleteFunc(asMap(asMap(service)["depends_on"]), isEnabled)
	}
	options.SkipConsistencyCheck = false
	validated, err := loader.ModelToProject(model, options, details)
	if err != nil {
		return nil, err
	}

	visited := map[string]bool{}
	for _, name := range validated.ServiceNames() {
		if cycle := findCycle(unvalidated.Services, nil, name, visited); cycle != nil {
			return nil, fmt.Errorf("dependency cycle detected: %s", strings.Join(cycle, " -> "))
		}

		service := validated.Services[name]
		service.DependsOn = unvalidated.Services[name].DependsOn
		validated.Services[name] = service
	}
	return validated, nil
}

// findCycle returns a dependency cycle that is reachable from the named service, or nil if there is none. chain lists the services through which the
// depth-first search reached this service.
func findCycle(services types.Services, chain []string, name string, visited map[string]bool) []string {
	if at := slices.Index(chain, name); at >= 0 {
		return append(chain[at:], name)
	}
	if visited[name] {
		return nil
	}

	visited[name] = true
	for _, next := range slices.Sorted(maps.Keys(services[name].DependsOn)) {
		if cycle := findCycle(services, append(chain, name), next, visited); cycle != nil {
			return cycle
		}
	}
	return nil
}
