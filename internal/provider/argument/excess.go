package argument

import (
	"encoding/json"
	"fmt"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// This file checks a resource's arguments against the size limits of Linux, Incus and the plugin framework. It works on raw protocol values, so that it
// can run before the framework reads them.

// Thresholds for the encoded size of all arguments of a resource together, in bytes.
const (
	// MaxResourceSize is the largest allowed size. A message of the plugin protocol is limited to 256 MiB, and a plan or an apply sends three copies of
	// the arguments.
	MaxResourceSize = 85 << 20
	// SmallResourceSize is the size below which a resource can't exceed any limit, and so needs no check.
	SmallResourceSize = maxVariable
)

const (
	// maxSettings limits the arguments "environment" and "config" together, in bytes. It is the 1 MiB that Incus 7.0 accepts in an update of an instance,
	// minus room for the provider's own keys.
	maxSettings = 950 << 10
	// maxVariable is Linux's limit for one environment variable, written as NAME=value (MAX_ARG_STRLEN, without the final NUL).
	maxVariable = 128<<10 - 1
	// maxFiles limits the number of files, so that a plan finishes within minutes. The plugin framework (1.19) copies the whole map for each of its
	// entries.
	maxFiles = 20_000
)

// Excess describes an exceeded limit: the name of the argument to blame, and the message for the user.
type Excess struct{ Argument, Detail string }

// FindExcess returns the first limit that a resource's arguments exceed, or nil. Sizes up to those in the prior state are allowed, so
// that existing resources keep working. Unknown values count as empty.
func FindExcess(config, prior map[string]tftypes.Value) *Excess {
	const kibibyte = 1 << 10
	current, previous := measure(config), measure(prior)
	switch {
	case current.largestVariable.size > max(maxVariable, previous.largestVariable.size):
		return &Excess{current.largestVariable.argument, fmt.Sprintf(
			"The variable %.64s has %d bytes with its name, but Linux allows at most %d. Use a file instead.",
			current.variableName, current.largestVariable.size, maxVariable)}
	case current.settings.size > max(maxSettings, previous.settings.size):
		return &Excess{current.settings.argument, fmt.Sprintf("environment and config have %d KiB together, but the limit is %d KiB. "+
			"Incus can't update a larger instance. Move some of the values to files.", (current.settings.size+kibibyte-1)/kibibyte, maxSettings/kibibyte)}
	case current.files.size > max(maxFiles, previous.files.size):
		return &Excess{current.files.argument, fmt.Sprintf("An instance would get %d files, but the limit is %d. Put the files into the image or on a volume.",
			current.files.size, maxFiles)}
	}
	return nil
}

// usage is a total size to which several arguments contribute.
type usage struct {
	size     int
	largest  int    // the largest single contribution
	argument string // the argument that made the largest contribution
}

func (u *usage) add(argument string, size int) {
	u.size += size
	if size > u.largest {
		u.largest, u.argument = size, argument
	}
}

// resourceUsage holds the sizes that are compared with maxVariable, maxSettings and maxFiles.
type resourceUsage struct {
	largestVariable, settings, files usage
	variableName                     string // the name of the largest environment variable
}

// measure returns the sizes for the largest replica of a resource: its common arguments plus the largest of its per-replica overrides.
func measure(resource map[string]tftypes.Value) resourceUsage {
	var total resourceUsage

	// measureEnvironment records the largest variable of an environment in total, and returns the size of all variables.
	measureEnvironment := func(argument string, environment tftypes.Value) int {
		for name, value := range entriesOf(environment) {
			if size := len(name) + len("=") + len(textOf(value)); size > total.largestVariable.size {
				total.largestVariable, total.variableName = usage{size: size, argument: argument}, name
			}
		}
		return settingsSize("environment.", environment)
	}

	total.settings.add("environment", measureEnvironment("environment", resource["environment"]))
	total.settings.add("config", settingsSize("", resource["config"]))
	total.files.add("files", len(entriesOf(resource["files"])))

	settings, files := 0, 0
	for _, override := range entriesOf(resource["overrides"]) {
		own := entriesOf(override)
		settings = max(settings, measureEnvironment("overrides", own["environment"]))
		files = max(files, len(entriesOf(own["files"])))
	}
	total.settings.add("overrides", settings)
	total.files.add("overrides", files)
	return total
}

// settingsSize returns the size of a map of strings in a JSON request to Incus, in which prefix is put before each key.
func settingsSize(prefix string, settings tftypes.Value) int {
	size := 0
	for key, value := range entriesOf(settings) {
		encoded, _ := json.Marshal(textOf(value)) // can't fail for a string
		size += len(prefix) + len(key) + len(`"":,`) + len(encoded)
	}
	return size
}

// entriesOf returns the entries of a known map or object, and nil for any other value.
func entriesOf(v tftypes.Value) map[string]tftypes.Value {
	var entries map[string]tftypes.Value
	if v.Type() == nil || v.As(&entries) != nil {
		return nil
	}
	return entries
}

// textOf returns the value of a known string, and "" for any other value.
func textOf(v tftypes.Value) string {
	var text string
	if v.As(&text) != nil {
		return ""
	}
	return text
}
