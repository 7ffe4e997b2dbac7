package workload

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// differences lists the changed settings that require a new instance.
func differences(is, want plan.Rendered, isImage, wantImage string) []string {
	var all []string
	if isImage != wantImage {
		all = append(all, fmt.Sprintf("image (instance: %s, configuration: %s)", isImage, wantImage))
	}
	for _, key := range keys(is.Spec.Config, want.Spec.Config) {
		if have, wanted := is.Spec.Config[key], want.Spec.Config[key]; have != wanted {
			all = append(all, fmt.Sprintf("%s (instance: %q, configuration: %q)", key, have, wanted))
		}
	}
	for _, name := range keys(is.Spec.Devices, want.Spec.Devices) {
		if have, wanted := is.Spec.Devices[name], want.Spec.Devices[name]; !maps.Equal(have, wanted) {
			all = append(all, fmt.Sprintf("device %s (instance: %v, configuration: %v)", name, have, wanted))
		}
	}
	if !slices.Equal(is.Spec.Profiles, want.Spec.Profiles) {
		all = append(all, fmt.Sprintf("profiles (instance: %q, configuration: %q)", is.Spec.Profiles, want.Spec.Profiles))
	}
	for _, name := range is.Spec.Container.Differences(want.Spec.Container) {
		all = append(all, fmt.Sprintf("%s (instance: %s, configuration: %s)", name, shown(is.Spec.Container, name), shown(want.Spec.Container, name)))
	}
	if !reflect.DeepEqual(is.Spec.Files, want.Spec.Files) {
		all = append(all, "files")
	}
	return all
}

// shown returns the value of one of a container's arguments.
func shown(c renderer.Container, argument string) string {
	if argument == "command" && len(c.Command) > 0 {
		return fmt.Sprintf("%q", c.Command)
	}
	if value, set := c.Keyless()[argument]; set {
		return fmt.Sprint(value)
	}
	if value := map[string]string{"user": c.User, "working_dir": c.WorkingDir, "stop_signal": c.StopSignal}[argument]; value != "" {
		return strconv.Quote(value)
	}
	return "not set"
}

func keys[V any](a, b map[string]V) []string {
	both := map[string]bool{}
	for key := range a {
		both[key] = true
	}
	for key := range b {
		both[key] = true
	}
	return slices.Sorted(maps.Keys(both))
}
