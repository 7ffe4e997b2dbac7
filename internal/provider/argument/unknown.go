package argument

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// Unknown is a value of a configuration that is known only during the apply.
type Unknown struct {
	Argument string
	Key      string // in a map that is the argument; empty for none
}

func (u Unknown) String() string {
	if u.Key == "" {
		return u.Argument
	}
	return fmt.Sprintf("%s[%q]", u.Argument, u.Key)
}

// Unknowns are sorted by their names.
type Unknowns []Unknown

// Names returns the values as messages write them.
func (all Unknowns) Names() (names []string) {
	for _, u := range all {
		names = append(names, u.String())
	}
	return names
}

// In reports whether all values are in these arguments.
func (all Unknowns) In(arguments ...string) bool {
	return !slices.ContainsFunc(all, func(u Unknown) bool { return !slices.Contains(arguments, u.Argument) })
}

// Has reports whether an argument has an unknown value.
func (all Unknowns) Has(argument string) bool {
	return slices.ContainsFunc(all, func(u Unknown) bool { return u.Argument == argument })
}

// Assume returns a configuration in which each unknown value is as in the state, or else is left out. It also returns these values.
// Secrets stay unknown, because a plan needs none. So do running and timeouts.
func Assume(config tfsdk.Config, state tftypes.Value) (tfsdk.Config, Unknowns) {
	var unknown Unknowns
	written, prior := maps.Clone(entriesOf(config.Raw)), entriesOf(state)
	attributes := config.Schema.GetAttributes()
	for _, name := range slices.Sorted(maps.Keys(written)) {
		value := written[name]
		if value.IsFullyKnown() || attributes[name].IsWriteOnly() || name == "running" || name == "timeouts" {
			continue
		}
		unknown = append(unknown, unknownIn(name, value)...)
		written[name] = assumed(value, prior[name])
	}

	config.Raw = tftypes.NewValue(config.Raw.Type(), written)
	return config, unknown
}

func unknownIn(argument string, value tftypes.Value) (all Unknowns) {
	if !value.IsKnown() || !value.Type().Is(tftypes.Map{}) {
		return Unknowns{{Argument: argument}}
	}

	entries := entriesOf(value)
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if !entries[key].IsFullyKnown() {
			all = append(all, Unknown{argument, key})
		}
	}
	return all
}

// assumed returns a value whose unknown parts come from prior, which may be the zero Value. Without one, a part is null, or left out of its
// map or list.
func assumed(value, prior tftypes.Value) tftypes.Value {
	switch ty := value.Type(); {
	case value.IsFullyKnown():
		return value
	case !value.IsKnown() && prior.Type() != nil && prior.Type().UsableAs(ty):
		return prior
	case !value.IsKnown():
		return tftypes.NewValue(ty, nil)
	case ty.Is(tftypes.Map{}), ty.Is(tftypes.Object{}):
		return assumedEntries(value, entriesOf(prior))
	}
	return assumedElements(value, elementsOf(prior))
}

func assumedEntries(value tftypes.Value, prior map[string]tftypes.Value) tftypes.Value {
	all := map[string]tftypes.Value{}
	for key, entry := range entriesOf(value) {
		one := assumed(entry, prior[key])
		lacking := one.IsNull() && !entry.IsKnown()
		switch {
		case lacking && value.Type().Is(tftypes.Map{}):
		case lacking && slices.Contains([]string{"content", "content_base64"}, key): // a file needs one
			all[key] = tftypes.NewValue(tftypes.String, "")
		default:
			all[key] = one
		}
	}
	return tftypes.NewValue(value.Type(), all)
}

func assumedElements(value tftypes.Value, prior []tftypes.Value) tftypes.Value {
	all := []tftypes.Value{}
	for n, element := range elementsOf(value) {
		var before tftypes.Value
		if n < len(prior) && !value.Type().Is(tftypes.Set{}) {
			before = prior[n]
		}
		if one := assumed(element, before); element.IsKnown() || !one.IsNull() || value.Type().Is(tftypes.Tuple{}) {
			all = append(all, one)
		}
	}
	return tftypes.NewValue(value.Type(), all)
}

// elementsOf returns the elements of a known list, set or tuple; nil for any other value.
func elementsOf(v tftypes.Value) []tftypes.Value {
	var elements []tftypes.Value
	if v.Type() == nil || v.As(&elements) != nil {
		return nil
	}
	return elements
}
