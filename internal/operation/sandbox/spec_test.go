package sandbox

import (
	"reflect"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// TestEachFieldOfASpecHasAFateInTheSandbox fails for a new field until softwareOf copies it, or one of the lists in this test names it.
func TestEachFieldOfASpecHasAFateInTheSandbox(t *testing.T) {
	rewritten := []string{"Name", "Owner", "Network", "Config", "Devices", "Volumes", "HostPaths", "Upstreams"}
	leftOut := []string{"Ports", "Floating", "Restore", "Backup"}
	for field := range reflect.TypeFor[renderer.AppSpec]().Fields() {
		var spec renderer.AppSpec
		setAny(reflect.ValueOf(&spec).Elem().FieldByIndex(field.Index))
		copied := !reflect.ValueOf(softwareOf(spec)).IsZero()
		if listed := slices.Contains(rewritten, field.Name) || slices.Contains(leftOut, field.Name); copied == listed {
			t.Errorf("%s: softwareOf copies it: %t; a list has it: %t. Want one of the two", field.Name, copied, listed)
		}
	}
}

// setAny gives a value any content that is not zero.
func setAny(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		setAny(v.Field(0))
	default:
		v.SetInt(1)
	}
}
