package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// bind turns the model into a checked project. compose-go 2.16 looks for cycles along each path, of which 50 services can have billions. So it
// checks the project without the dependencies that findCycle checks.
func (r *reader) bind(details types.ConfigDetails) (*types.Project, error) {
	copyOfModel := func() map[string]any { return object(withTexts(r.model, strings.Clone)) } // ModelToProject changes its argument
	options := loader.ToOptions(&details, []func(*loader.Options){r.configure})
	options.SkipConsistencyCheck = true
	whole, err := loader.ModelToProject(copyOfModel(), options, details)
	if err != nil {
		return nil, err
	}

	model := copyOfModel()
	for _, service := range object(model["services"]) {
		maps.DeleteFunc(object(object(service)["depends_on"]), func(name string, _ any) bool { return whole.Services[name].Name != "" })
	}
	options.SkipConsistencyCheck = false
	checked, err := loader.ModelToProject(model, options, details)
	if err != nil {
		return nil, err
	}

	visited := map[string]bool{}
	for _, name := range checked.ServiceNames() {
		if cycle := findCycle(whole.Services, nil, name, visited); cycle != nil {
			return nil, fmt.Errorf("dependency cycle detected: %s", strings.Join(cycle, " -> "))
		}

		service := checked.Services[name]
		service.DependsOn = whole.Services[name].DependsOn
		checked.Services[name] = service
	}
	return checked, nil
}

// findCycle returns one that a service is on or depends on. way has the services before it.
func findCycle(services types.Services, way []string, name string, visited map[string]bool) []string {
	if at := slices.Index(way, name); at >= 0 {
		return append(way[at:], name)
	}
	if visited[name] {
		return nil
	}

	visited[name] = true
	for _, next := range slices.Sorted(maps.Keys(services[name].DependsOn)) {
		if cycle := findCycle(services, append(way, name), next, visited); cycle != nil {
			return cycle
		}
	}
	return nil
}
