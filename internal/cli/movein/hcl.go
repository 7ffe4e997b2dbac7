package movein

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/zclconf/go-cty/cty"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file formats Go values as expressions in Terraform's language (HCL).

// A value in the generated configuration is a string, a bool, a []any, or one of these types.
type (
	object     map[string]any
	asYAML     object // printed inside yamlencode()
	modulePath string // a relative path, printed after ${path.module}/
	reference  string // an expression, printed without quotes
)

// child returns the nested object under key, and creates it if necessary.
func (o object) child(key string) object {
	inner, exists := o[key].(object)
	if !exists {
		inner = object{}
		o[key] = inner
	}
	return inner
}

func listOf(texts []string) (all []any) {
	for _, text := range texts {
		all = append(all, text)
	}
	return all
}

var bareKey = regexp.MustCompile(`^[A-Za-z]\w*$`)

// expression returns a value in Terraform's language, without indentation.
func expression(value any) string {
	var parts []string
	switch value := value.(type) {
	case string:
		return compose.Quote(value)
	case modulePath:
		return `"${path.module}/` + compose.Quote(string(value))[1:] // without the opening quote
	case asYAML:
		return "yamlencode(" + expression(object(value)) + ")"
	case []any:
		for _, item := range value {
			parts = append(parts, expression(item))
		}
		if len(parts) == 1 || fitsLine(parts) {
			return "[" + strings.Join(parts, ", ") + "]"
		}
		return "[\n" + strings.Join(parts, ",\n") + ",\n]"
	case object:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			parts = append(parts, objectKey(key)+" = "+expression(value[key]))
		}
		if fitsLine(parts) {
			return "{ " + strings.Join(parts, ", ") + " }"
		}
		return "{\n" + strings.Join(parts, "\n") + "\n}"
	}
	return fmt.Sprint(value)
}

func objectKey(key string) string {
	if bareKey.MatchString(key) && key != "for" { // HCL would read "{ for" as the start of a for expression
		return key
	}
	return compose.Quote(key)
}

func fitsLine(parts []string) bool {
	const maxWidth = 100
	line := strings.Join(parts, ", ")
	return len(line) <= maxWidth && !strings.Contains(line, "\n")
}

// stringsChangedByTerraform returns the strings in value that Terraform would not preserve, because they are invalid UTF-8 or not in Unicode's composed form
// (NFC).
func stringsChangedByTerraform(value any) (all []string) {
	switch value := value.(type) {
	case string:
		if !utf8.ValidString(value) || cty.NormalizeString(value) != value {
			return []string{value}
		}
	case modulePath:
		return stringsChangedByTerraform(string(value))
	case asYAML:
		return stringsChangedByTerraform(object(value))
	case []any:
		for _, item := range value {
			all = append(all, stringsChangedByTerraform(item)...)
		}
	case object:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			all = append(all, stringsChangedByTerraform(value[key])...)
		}
	}
	return all
}
