package compose

import (
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file converts pre_start. Each step becomes a service that must end successfully before the next step, or else the service itself, starts.

// preStartStep describes such a service.
type preStartStep struct {
	parent string
	digest string // of the parent's keys, so that the step runs again when the parent changes
}

// addPreStartSteps adds the steps of all services to the model. compose-go has already completed each step with the keys of its service, except for the
// mounts.
func (r *reader) addPreStartSteps() error {
	services := asMap(r.rawProject["services"])
	r.preStartSteps = map[string]preStartStep{}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		service := asMap(services[name])
		steps, _ := service["pre_start"].([]any)
		parentDigest := digest(service)

		for n, written := range steps {
			stepName, where := fmt.Sprintf("%s-pre-start-%d", name, n), r.locate(fmt.Sprintf("services.%s.pre_start.%d", name, n))
			if services[stepName] != nil {
				return &Error{where, fmt.Sprintf("this step of service %q needs the name %s. Rename the service that has it", name, stepName)}
			}
			if perReplica := asMap(written)["per_replica"]; perReplica != nil && fmt.Sprint(perReplica) != "false" {
				return &Error{where, fmt.Sprintf("service %q: per_replica is not supported, as in Docker Compose. Remove it", name)}
			}

			services[stepName] = stepOf(service, asMap(written))
			service["depends_on"] = withEntry(asMap(service["depends_on"]), stepName,
				map[string]any{"condition": types.ServiceConditionCompletedSuccessfully, "required": true})
			r.preStartSteps[stepName], r.locations["services."+stepName] = preStartStep{name, parentDigest}, where
		}
	}
	return nil
}

func withEntry(m map[string]any, key string, value any) map[string]any {
	with := map[string]any{key: value}
	maps.Copy(with, m)
	return with
}

// stepOf returns the service for a step. It waits for what the service waits for, which includes the earlier steps, and takes none of its names and
// addresses.
func stepOf(service, written map[string]any) map[string]any {
	step := asMap(mapStrings(written, func(text string) string { return text }))
	for _, key := range []string{"per_replica", "hostname", "domainname", "mac_address", "labels", "label_file"} {
		delete(step, key)
	}
	for network := range asMap(step["networks"]) {
		asMap(step["networks"])[network] = nil
	}
	for _, key := range []string{"depends_on", "profiles"} {
		if service[key] != nil {
			step[key] = service[key]
		}
	}
	return step
}

// readPreStartStep ties a step to its service.
func (c *converter) readPreStartStep() {
	if step, is := c.preStartSteps[c.config.Name]; is {
		c.Parent = step.parent
		c.Keys["pre_start"] = step.digest
		c.App.Config[app.KeyContent] = digest(c.App.Config[app.KeyContent], step.digest)
	}
}
