package argument

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// The configuration is stored on the instances, so that an import can restore it. The attributes that are set are encoded with their
// types, in the JSON format of Terraform's protocol, and then compressed.

// packedLimit is the maximum length of packed arguments. They are part of the instance's configuration, which Incus sends with every list
// of instances.
const packedLimit = 64 << 10

// Pack encodes the configuration as a string, omitting write-only attributes and any that the caller names. It returns "" if a value
// is unknown or the result would be too long.
func Pack(config tfsdk.Config, leave ...string) string {
	if text := PackWhole(config, leave...); len(text) <= packedLimit {
		return text
	}
	return ""
}

// PackWhole is Pack without a limit.
func PackWhole(config tfsdk.Config, leave ...string) string {
	given := map[string]tftypes.Value{}
	if config.Raw.As(&given) != nil {
		return ""
	}
	kept, of := map[string]tftypes.Value{}, map[string]tftypes.Type{}
	for name, attribute := range config.Schema.GetAttributes() {
		v, ok := given[name]
		written := attribute.IsRequired() || attribute.IsOptional()
		if !ok || !written || attribute.IsWriteOnly() || slices.Contains(leave, name) || v.IsNull() {
			continue
		}
		if !v.IsFullyKnown() {
			return ""
		}
		kept[name], of[name] = v, v.Type()
	}
	fields, err := plain(tftypes.NewValue(tftypes.Object{AttributeTypes: of}, kept))
	if err != nil {
		return ""
	}
	// json.Marshal sorts the keys of maps, so the same arguments always give the same text.
	value, err := json.Marshal(map[string]any{"type": tftypes.Object{AttributeTypes: of}, "value": fields})
	if err != nil {
		return ""
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression) // fails only for an invalid level
	if _, err := w.Write(value); err != nil || w.Close() != nil {
		return ""
	}
	return app.PackedFormat + base64.RawStdEncoding.EncodeToString(packed.Bytes())
}

// plain converts a known value to plain Go values whose JSON encoding matches Terraform's.
func plain(v tftypes.Value) (any, error) {
	if v.IsNull() {
		return nil, nil
	}
	switch ty := v.Type(); {
	case ty.Is(tftypes.String):
		var text string
		err := v.As(&text)
		return text, err
	case ty.Is(tftypes.Bool):
		var truth bool
		err := v.As(&truth)
		return truth, err
	case ty.Is(tftypes.Number):
		var n big.Float
		err := v.As(&n)
		return json.Number(n.Text('g', -1)), err
	case ty.Is(tftypes.Object{}), ty.Is(tftypes.Map{}):
		fields := map[string]tftypes.Value{}
		if err := v.As(&fields); err != nil {
			return nil, err
		}
		all := map[string]any{}
		for name, field := range fields {
			one, err := plain(field)
			if err != nil {
				return nil, err
			}
			all[name] = one
		}
		return all, nil
	}
	var items []tftypes.Value
	if err := v.As(&items); err != nil {
		return nil, err
	}
	all := []any{}
	for _, item := range items {
		one, err := plain(item)
		if err != nil {
			return nil, err
		}
		all = append(all, one)
	}
	return all, nil
}

// Unpack decodes the result of Pack into resource attributes. It returns an error if they don't match the schema, for example because
// another version of the provider wrote them.
func Unpack(text string, resource tftypes.Type) (map[string]tftypes.Value, error) {
	if err := CheckPacked(text); err != nil {
		return nil, err
	}
	value, err := app.UnpackArguments(text)
	if err != nil {
		return nil, err
	}
	written, err := (&tfprotov6.DynamicValue{JSON: value}).Unmarshal(tftypes.DynamicPseudoType)
	if err != nil {
		return nil, err
	}
	fitted, err := fit(withCurrentNames(written), resource)
	if err != nil {
		return nil, err
	}
	if fitted.IsNull() {
		return nil, errors.New("no arguments")
	}
	all := map[string]tftypes.Value{}
	return all, fitted.As(&all)
}

// withCurrentNames renames the argument per_member, under which the overrides of an App may be stored.
func withCurrentNames(packed tftypes.Value) tftypes.Value {
	var arguments map[string]tftypes.Value
	if packed.As(&arguments) != nil || arguments["per_member"].Type() == nil {
		return packed
	}

	arguments["overrides"] = arguments["per_member"]
	delete(arguments, "per_member")
	types := map[string]tftypes.Type{}
	for name, value := range arguments {
		types[name] = value.Type()
	}
	return tftypes.NewValue(tftypes.Object{AttributeTypes: types}, arguments)
}

// CheckPacked returns app.ErrNewerFormat if a newer provider has packed the arguments.
func CheckPacked(text string) error {
	prefix, _, _ := strings.Cut(text, ":")
	format, _ := strconv.Atoi(prefix) // Unpack refuses other texts
	return app.CheckFormat("the arguments", format)
}

// Restore sets state to the arguments that Pack stored in text. It returns false if text is empty or can't be read.
func Restore(ctx context.Context, state *tfsdk.State, text string) bool {
	ty, ok := state.Schema.Type().TerraformType(ctx).(tftypes.Object)
	if text == "" || !ok {
		return false
	}
	written, err := Unpack(text, ty)
	if err != nil {
		return false
	}
	state.Raw = tftypes.NewValue(ty, written)
	return true
}

// fit converts a value to a newer version of its type. New attributes are null.
func fit(v tftypes.Value, to tftypes.Type) (tftypes.Value, error) {
	if to.Is(tftypes.DynamicPseudoType) || v.Type().Equal(to) {
		return v, nil
	}
	if v.IsNull() {
		return tftypes.NewValue(to, nil), nil
	}
	switch to := to.(type) {
	case tftypes.Object:
		fields := map[string]tftypes.Value{}
		if !v.Type().Is(tftypes.Object{}) || v.As(&fields) != nil {
			break
		}
		for name := range fields {
			if _, known := to.AttributeTypes[name]; !known {
				return v, fmt.Errorf("unknown attribute %q", name)
			}
		}
		for name, of := range to.AttributeTypes {
			field, given := fields[name]
			if !given {
				field = tftypes.NewValue(of, nil)
			}
			fitted, err := fit(field, of)
			if err != nil {
				return v, fmt.Errorf("%s: %w", name, err)
			}
			fields[name] = fitted
		}
		return tftypes.NewValue(to, fields), nil
	case tftypes.Map:
		entries := map[string]tftypes.Value{}
		if !v.Type().Is(tftypes.Map{}) || v.As(&entries) != nil {
			break
		}
		for key, entry := range entries {
			fitted, err := fit(entry, to.ElementType)
			if err != nil {
				return v, fmt.Errorf("%s: %w", key, err)
			}
			entries[key] = fitted
		}
		return tftypes.NewValue(to, entries), nil
	case tftypes.List:
		items, err := fitAll(v, to.ElementType)
		if err != nil || !v.Type().Is(tftypes.List{}) {
			break
		}
		return tftypes.NewValue(to, items), nil
	case tftypes.Set:
		items, err := fitAll(v, to.ElementType)
		if err != nil || !v.Type().Is(tftypes.Set{}) {
			break
		}
		return tftypes.NewValue(to, items), nil
	}
	return v, fmt.Errorf("can't convert %s to %s", v.Type(), to)
}

func fitAll(v tftypes.Value, to tftypes.Type) ([]tftypes.Value, error) {
	var items []tftypes.Value
	if err := v.As(&items); err != nil {
		return nil, err
	}
	for n := range items {
		fitted, err := fit(items[n], to)
		if err != nil {
			return nil, err
		}
		items[n] = fitted
	}
	return items, nil
}

// PackedText returns one argument from a text of Pack; empty if that lacks it.
func PackedText(packed, name string) (text string) {
	all, _ := Unpack(packed, tftypes.DynamicPseudoType)
	_ = all[name].As(&text)
	return text
}
