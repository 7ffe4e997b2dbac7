package argument

import (
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// Edits names the arguments in which a configuration differs from a state, such as "image" or "environment.TZ". It has no values.
type Edits struct {
	Names   []string
	Unknown bool // only the apply knows all names
}

// EditsOf compares a configuration with a state, which is null for a new resource.
func EditsOf(config tfsdk.Config, state tftypes.Value) (e Edits) {
	if state.IsNull() {
		return e
	}

	written, _ := partsOf(config.Raw)
	prior, _ := partsOf(state)
	for name, a := range config.Schema.GetAttributes() {
		switch value := written[name]; {
		case a.IsWriteOnly(), a.IsComputed() && value.IsNull():
		case !value.IsFullyKnown():
			e.Unknown = true
		case differ(prior[name], value):
			e.Names = append(e.Names, editedParts(name, prior[name], value)...)
		}
	}
	slices.Sort(e.Names)
	return e
}

// editedParts names the keys of a map, and the fields of an object that is neither new nor removed.
func editedParts(name string, before, after tftypes.Value) (names []string) {
	was, hadParts := partsOf(before)
	is, hasParts := partsOf(after)
	if !hadParts || !hasParts {
		return []string{name}
	}

	both := map[string]tftypes.Value{}
	maps.Copy(both, was)
	maps.Copy(both, is)
	for key := range both {
		switch {
		case !differ(was[key], is[key]):
		case name == "files":
			names = append(names, "file "+key)
		default:
			names = append(names, name+"."+key)
		}
	}
	if len(names) == 0 {
		return []string{name}
	}
	return names
}

// partsOf returns the elements of a map, or the fields of an object that is not null.
func partsOf(value tftypes.Value) (parts map[string]tftypes.Value, ok bool) {
	if value.IsNull() {
		return nil, value.Type().Is(tftypes.Map{})
	}
	err := value.As(&parts)
	return parts, err == nil
}

// differ takes a missing value for null.
func differ(a, b tftypes.Value) bool {
	if a.IsNull() || b.IsNull() {
		return a.IsNull() != b.IsNull()
	}
	return !a.Equal(b)
}
