package argument

import (
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// This file finds out which arguments the user has edited, for the one-line summary that a plan shows.

// Edits lists the arguments in which a configuration differs from the state, such as "image" or "environment.TZ". It holds only names, never values.
type Edits struct {
	Names        []string
	IsIncomplete bool // some values are known only during the apply, so Names may be incomplete
}

// EditsOf compares a configuration with the prior state. A new resource, whose state is null, has no edits.
func EditsOf(config tfsdk.Config, state tftypes.Value) (e Edits) {
	if state.IsNull() {
		return e
	}

	written, _ := partsOf(config.Raw)
	prior, _ := partsOf(state)
	for name, a := range config.Schema.GetAttributes() {
		switch value := written[name]; {
		case a.IsWriteOnly(), a.IsComputed() && value.IsNull(): // not stored in the state, or not set by the user
		case !value.IsFullyKnown():
			e.IsIncomplete = true
		case differ(prior[name], value):
			e.Names = append(e.Names, editedParts(name, prior[name], value)...)
		}
	}
	slices.Sort(e.Names)
	return e
}

// editedParts returns the names of the changed keys or fields of an argument, such as "environment.TZ". It returns just the argument's name if the
// argument is neither a map nor an object, or is an object that was added or removed as a whole.
func editedParts(name string, before, after tftypes.Value) (names []string) {
	oldParts, hadParts := partsOf(before)
	newParts, hasParts := partsOf(after)
	if !hadParts || !hasParts {
		return []string{name}
	}

	both := map[string]tftypes.Value{}
	maps.Copy(both, oldParts)
	maps.Copy(both, newParts)
	for key := range both {
		switch {
		case !differ(oldParts[key], newParts[key]):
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

// partsOf returns the elements of a map or the fields of an object. ok is false for any other value. A null map counts as an empty map, but a null object
// has no parts.
func partsOf(value tftypes.Value) (parts map[string]tftypes.Value, ok bool) {
	if value.IsNull() {
		return nil, value.Type().Is(tftypes.Map{})
	}
	err := value.As(&parts)
	return parts, err == nil
}

// differ reports whether two values are different. The zero Value, which results from a missing map key, counts as null.
func differ(a, b tftypes.Value) bool {
	if a.IsNull() || b.IsNull() {
		return a.IsNull() != b.IsNull()
	}
	return !a.Equal(b)
}
