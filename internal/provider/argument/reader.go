package argument

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-framework/types/basetypes"
)

// Reader reads arguments. It records which are unknown and which are invalid.
type Reader struct {
	unknown  map[string]bool // arguments with unknown values
	problems diag.Diagnostics
}

// objectOptions convert a null or unknown object to an empty struct.
var objectOptions = basetypes.ObjectAsOptions{UnhandledNullAsEmpty: true, UnhandledUnknownAsEmpty: true}

// Known reports whether all given arguments are fully known.
func (r *Reader) Known(arguments ...string) bool {
	return !slices.ContainsFunc(arguments, func(name string) bool { return r.unknown[name] })
}

// MarkUnknown records that an argument has an unknown value.
func (r *Reader) MarkUnknown(argument string) {
	if r.unknown == nil {
		r.unknown = map[string]bool{}
	}
	r.unknown[argument] = true
}

// Refuse records an error in an argument.
func (r *Reader) Refuse(at path.Path, summary, format string, args ...any) {
	r.problems.AddAttributeError(at, summary, fmt.Sprintf(format, args...))
}

// Append records errors.
func (r *Reader) Append(errs ...diag.Diagnostic) { r.problems.Append(errs...) }

// Diagnostics returns the recorded errors.
func (r *Reader) Diagnostics() diag.Diagnostics { return slices.Clone(r.problems) }

// IsSet reports whether all values are known and not null. An unknown value doesn't count as set, because it may turn out to be
// null.
func IsSet(values ...attr.Value) bool {
	return !slices.ContainsFunc(values, func(v attr.Value) bool { return v.IsNull() || v.IsUnknown() })
}

// Text reads a string. It returns "" for null.
func (r *Reader) Text(argument string, v types.String) string {
	if v.IsUnknown() {
		r.MarkUnknown(argument)
	}
	return v.ValueString()
}

// Number reads an integer. It returns 0 for null.
func (r *Reader) Number(argument string, v types.Int64) int {
	if v.IsUnknown() {
		r.MarkUnknown(argument)
	}
	return int(v.ValueInt64())
}

// Bool reads a boolean. It returns fallback if v is null or unknown.
func (r *Reader) Bool(argument string, v types.Bool, fallback bool) bool {
	if v.IsUnknown() {
		r.MarkUnknown(argument)
	}
	if v.IsNull() || v.IsUnknown() {
		return fallback
	}
	return v.ValueBool()
}

// Duration reads a duration. It returns fallback if v is unset or invalid; the attribute's validator reports the error.
func (r *Reader) Duration(argument string, v types.String, fallback time.Duration) time.Duration {
	text := r.Text(argument, v)
	if text == "" {
		return fallback
	}
	value, err := time.ParseDuration(text)
	if err != nil {
		return fallback
	}
	return value
}

// Texts reads a map of strings. Null entries are errors: Incus has no null values.
func (r *Reader) Texts(argument string, m types.Map) map[string]string {
	return r.textsAt(argument, path.Root(argument), m)
}

func (r *Reader) textsAt(argument string, at path.Path, m types.Map) map[string]string {
	if m.IsUnknown() {
		r.MarkUnknown(argument)
	}
	if m.IsNull() || m.IsUnknown() {
		return nil
	}
	all := map[string]string{}
	for key, value := range m.Elements() {
		text, ok := value.(types.String)
		switch {
		case !ok || value.IsNull():
			r.Refuse(at.AtMapKey(key), "Null value", "%s in %s is null. Set a value or remove the entry.", key, argument)
		default:
			all[key] = r.Text(argument, text)
		}
	}
	return all
}

// List reads a list of strings. It returns nil for null, and an empty slice for an empty list.
func (r *Reader) List(argument string, l types.List) []string {
	if l.IsUnknown() {
		r.MarkUnknown(argument)
	}
	all := r.Elements(argument, l.Elements())
	if all == nil && !l.IsNull() {
		return []string{}
	}
	return all
}

// Elements reads a slice of strings.
func (r *Reader) Elements(argument string, elements []attr.Value) []string {
	var all []string
	for _, value := range elements {
		if text, ok := value.(types.String); ok {
			all = append(all, r.Text(argument, text))
		}
	}
	return all
}

// IsObjectSet reports whether an object is known and not null. If it is unknown, IsObjectSet marks the argument as unknown.
func (r *Reader) IsObjectSet(argument string, object types.Object) bool {
	if object.IsUnknown() {
		r.MarkUnknown(argument)
	}
	return !object.IsNull() && !object.IsUnknown()
}

// DecodeFields reads an object into a struct. It returns false only if the struct doesn't match the schema.
func (r *Reader) DecodeFields(ctx context.Context, at path.Path, object types.Object, into any) bool {
	var texts []error
	for _, one := range object.As(ctx, into, objectOptions) {
		texts = append(texts, errors.New(one.Summary()+": "+one.Detail()))
	}
	if len(texts) > 0 {
		r.Refuse(at, "Invalid value", "%s. Please report this as a bug.", errors.Join(texts...))
	}
	return len(texts) == 0
}
