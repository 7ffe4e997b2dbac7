package argument

import (
	"encoding/json"
	"fmt"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// Sizes of all arguments of a resource together, in bytes.
const (
	// MaxResourceSize is a third of the 256 MiB that a message of the plugin protocol may have. A plan or an apply sends three copies.
	MaxResourceSize = 85 << 20
	// SmallResourceSize is a size below which no limit can be exceeded.
	SmallResourceSize = maxVariable
)

const (
	// maxSettings is the room for the user's settings: the 1 MiB that Incus 7.0 accepts in an update, less the provider's own keys.
	maxSettings = 950 << 10
	// maxVariable is Linux's limit for NAME=value (MAX_ARG_STRLEN, without the final NUL).
	maxVariable = 128<<10 - 1
	// maxFiles keeps a plan within minutes. The plugin framework (1.19) copies the whole map for each of its entries.
	maxFiles = 20_000
)

// Excess is an argument that is beyond a limit.
type Excess struct{ Argument, Detail string }

// FindExcess returns the first limit that a resource's arguments exceed, or nil. Sizes up to those in the prior state are allowed, so
// that existing resources keep working. Unknown values count as empty.
func FindExcess(config, prior map[string]tftypes.Value) *Excess {
	is, was := measure(config), measure(prior)
	switch {
	case is.variable.size > max(maxVariable, was.variable.size):
		return &Excess{is.variable.argument, fmt.Sprintf("The variable %.64s has %d bytes with its name, but Linux allows at most %d. Use a file instead.",
			is.variableName, is.variable.size, maxVariable)}
	case is.settings.size > max(maxSettings, was.settings.size):
		return &Excess{is.settings.argument, fmt.Sprintf("environment and config have %d KiB together, but the limit is %d KiB. "+
			"Incus can't update a larger instance. Move some of the values to files.", (is.settings.size+1023)>>10, maxSettings>>10)}
	case is.files.size > max(maxFiles, was.files.size):
		return &Excess{is.files.argument, fmt.Sprintf("An instance would get %d files, but the limit is %d. Put the files into the image or on a volume.",
			is.files.size, maxFiles)}
	}
	return nil
}

// extent is a size, and the argument that contributes most to it.
type extent struct {
	size, largest int
	argument      string
}

func (e *extent) add(argument string, size int) {
	e.size += size
	if size > e.largest {
		e.largest, e.argument = size, argument
	}
}

// extents has the sizes of the largest replica.
type extents struct {
	variable, settings, files extent
	variableName              string
}

func measure(resource map[string]tftypes.Value) extents {
	var e extents
	variables := func(argument string, environment tftypes.Value) int {
		for name, value := range entriesOf(environment) {
			if size := len(name) + len("=") + len(textOf(value)); size > e.variable.size {
				e.variable, e.variableName = extent{size: size, argument: argument}, name
			}
		}
		return settingsSize("environment.", environment)
	}
	e.settings.add("environment", variables("environment", resource["environment"]))
	e.settings.add("config", settingsSize("", resource["config"]))
	e.files.add("files", len(entriesOf(resource["files"])))
	settings, files := 0, 0
	for _, override := range entriesOf(resource["overrides"]) {
		own := entriesOf(override)
		settings, files = max(settings, variables("overrides", own["environment"])), max(files, len(entriesOf(own["files"])))
	}
	e.settings.add("overrides", settings)
	e.files.add("overrides", files)
	return e
}

// settingsSize returns the size of a map of strings in a request to Incus, where each key has a prefix.
func settingsSize(prefix string, settings tftypes.Value) int {
	size := 0
	for key, value := range entriesOf(settings) {
		encoded, _ := json.Marshal(textOf(value)) // can't fail for a string
		size += len(prefix) + len(key) + len(`"":,`) + len(encoded)
	}
	return size
}

// entriesOf returns the entries of a known map or object; nil for any other value.
func entriesOf(v tftypes.Value) map[string]tftypes.Value {
	var entries map[string]tftypes.Value
	if v.Type() == nil || v.As(&entries) != nil {
		return nil
	}
	return entries
}

// textOf returns a known string; "" for any other value.
func textOf(v tftypes.Value) string {
	var text string
	if v.As(&text) != nil {
		return ""
	}
	return text
}
