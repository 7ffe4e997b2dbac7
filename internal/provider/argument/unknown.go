package argument

import (
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// This file lets a plan check a configuration that contains values which are known only during the apply. It replaces those values with assumed ones, and
// lists what it has replaced.

// Unknown identifies a value in a configuration that is known only during the apply.
type Unknown struct {
	Argument string
	Key      string // the key of the unknown entry if the argument is a known map; otherwise empty
}

func (u Unknown) String() string {
	if u.Key == "" {
		return u.Argument
	}
	return fmt.Sprintf("%s[%q]", u.Argument, u.Key)
}

// Unknowns is a list of unknown values, sorted by argument and key.
type Unknowns []Unknown

// Names returns the names of the values for use in messages, such as `environment["TZ"]`.
func (all Unknowns) Names() (names []string) {
	for _, u := range all {
		names = append(names, u.String())
	}
	return names
}

// AreAllIn reports whether every unknown value belongs to one of the given arguments.
func (all Unknowns) AreAllIn(arguments ...string) bool {
	return !slices.ContainsFunc(all, func(u Unknown) bool { return !slices.Contains(arguments, u.Argument) })
}

// Has reports whether an argument has an unknown value.
func (all Unknowns) Has(argument string) bool {
	return slices.ContainsFunc(all, func(u Unknown) bool { return u.Argument == argument })
}

// AssumeUnknowns returns a copy of config in which each unknown value is replaced with its value in state, or is left out if state has none. It also returns
// the list of those values. Some arguments stay unknown and are not listed: "running", "timeouts", and the write-only ones, because a plan needs no
// secrets.
func AssumeUnknowns(config tfsdk.Config, state tftypes.Value) (tfsdk.Config, Unknowns) {
	var unknown Unknowns
	written, prior := maps.Clone(entriesOf(config.Raw)), entriesOf(state)
	attributes := config.Schema.GetAttributes()
	for _, name := range slices.Sorted(maps.Keys(written)) {
		value := written[name]
		if value.IsFullyKnown() || attributes[name].IsWriteOnly() || name == "running" || name == "timeouts" {
			continue
		}
		unknown = append(unknown, unknownIn(name, value)...)
		written[name] = assumeValue(value, prior[name])
	}

	config.Raw = tftypes.NewValue(config.Raw.Type(), written)
	return config, unknown
}

// unknownIn lists the unknown values in an argument: the individual entries of a known map, or otherwise the argument as a whole.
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

// assumeValue returns value with its unknown parts replaced by the corresponding parts of prior, which may be the zero Value. A part that prior lacks
// becomes null, or is left out of its map or list.
func assumeValue(value, prior tftypes.Value) tftypes.Value {
	switch ty := value.Type(); {
	case value.IsFullyKnown():
		return value
	case !value.IsKnown() && prior.Type() != nil && prior.Type().UsableAs(ty):
		return prior
	case !value.IsKnown():
		return tftypes.NewValue(ty, nil)
	case ty.Is(tftypes.Map{}), ty.Is(tftypes.Object{}):
		return assumeEntries(value, entriesOf(prior))
	}
	return assumeElements(value, elementsOf(prior))
}

// assumeEntries implements assumeValue for a map or an object.
func assumeEntries(value tftypes.Value, prior map[string]tftypes.Value) tftypes.Value {
	all := map[string]tftypes.Value{}
	for key, entry := range entriesOf(value) {
		assumedEntry := assumeValue(entry, prior[key])
		isMissing := assumedEntry.IsNull() && !entry.IsKnown()
		switch {
		case isMissing && value.Type().Is(tftypes.Map{}): // leave the entry out
		case isMissing && slices.Contains([]string{"content", "content_base64"}, key): // a file without content would be invalid
			all[key] = tftypes.NewValue(tftypes.String, "")
		default:
			all[key] = assumedEntry
		}
	}
	return tftypes.NewValue(value.Type(), all)
}

// assumeElements implements assumeValue for a list, a set or a tuple. Elements are matched with prior by position, except in a set.
func assumeElements(value tftypes.Value, prior []tftypes.Value) tftypes.Value {
	all := []tftypes.Value{}
	for n, element := range elementsOf(value) {
		var before tftypes.Value
		if n < len(prior) && !value.Type().Is(tftypes.Set{}) {
			before = prior[n]
		}

		assumedElement := assumeValue(element, before)
		isMissing := !element.IsKnown() && assumedElement.IsNull()
		if !isMissing || value.Type().Is(tftypes.Tuple{}) { // the length of a tuple is part of its type
			all = append(all, assumedElement)
		}
	}
	return tftypes.NewValue(value.Type(), all)
}

// elementsOf returns the elements of a known list, set or tuple, and nil for any other value.
func elementsOf(v tftypes.Value) []tftypes.Value {
	var elements []tftypes.Value
	if v.Type() == nil || v.As(&elements) != nil {
		return nil
	}
	return elements
}
