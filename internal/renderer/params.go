package renderer

import (
	"fmt"
	"slices"
	"time"
)

// Param is a parameter of an App type.
type Param struct {
	Name        string
	Kind        Kind
	Required    bool
	Default     any // nil for none
	Description string
	Fields      []Param         // fields of an Object, or of each object in a List or in Named; a List without Fields contains strings
	Check       func(any) error // optional validation; called only if the value matches Kind
	Secret      bool            // stored only in Terraform's state
}

// Kind is the type of a parameter's value.
type Kind string

// Kinds.
const (
	String   Kind = "string"
	Port     Kind = "port" // 1 to 65535
	Int      Kind = "int"  // whole number
	Bool     Kind = "bool"
	Duration Kind = "duration" // string such as "30s"
	Texts    Kind = "map"      // map of strings
	List     Kind = "list"     // list of objects or strings
	Object   Kind = "object"
	Named    Kind = "map of objects"
)

// kindWords describe the kinds in error messages.
var kindWords = map[Kind]string{
	String:   "a string",
	Port:     "a port number from 1 to 65535",
	Int:      "a whole number",
	Bool:     "true or false",
	Duration: `a duration such as "30s" or "5m"`,
	Texts:    "a map of strings",
	List:     "a list",
	Object:   "an object",
	Named:    "a map of objects",
}

// Params are an App's validated parameters, with defaults applied. A parameter that is unset and has no default is absent.
// Values are string, int64, float64, bool, []any or map[string]any. The accessors return the zero value for an absent
// parameter. They panic on a type mismatch, which is a bug in the caller.
type Params map[string]any

// Has reports whether the parameter has a value.
func (p Params) Has(name string) bool { return p[name] != nil }

// String returns the value of a String parameter.
func (p Params) String(name string) string { return value[string](p, name) }

// Int returns the value of an Int or Port parameter.
func (p Params) Int(name string) int { return int(p.Int64(name)) }

// Int64 is Int for a parameter that may not fit into 32 bits. The agent also runs on 32-bit servers.
func (p Params) Int64(name string) int64 { return value[int64](p, name) }

// Bool returns the value of a Bool parameter.
func (p Params) Bool(name string) bool { return value[bool](p, name) }

// Duration returns the value of a Duration parameter.
func (p Params) Duration(name string) time.Duration {
	text := p.String(name)
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		panic(fmt.Sprintf("renderer: parameter %q is read as a duration but is %q", name, text))
	}
	return d
}

// Texts returns the value of a parameter that is a map of strings.
func (p Params) Texts(name string) map[string]string {
	texts := map[string]string{}
	for key, v := range value[map[string]any](p, name) {
		texts[key] = v.(string)
	}
	return texts
}

// Strings returns the value of a parameter that is a list of strings.
func (p Params) Strings(name string) []string {
	var texts []string
	for _, v := range value[[]any](p, name) {
		texts = append(texts, v.(string))
	}
	return texts
}

// Object returns the fields of the named object parameter, or the entries of a map of objects.
func (p Params) Object(name string) Params { return value[map[string]any](p, name) }

// Objects returns the elements of the named parameter, which is a list of objects.
func (p Params) Objects(name string) []Params {
	var objects []Params
	for _, v := range value[[]any](p, name) {
		objects = append(objects, v.(map[string]any))
	}
	return objects
}

func value[T any](p Params, name string) T {
	var none T
	v, ok := p[name]
	if !ok || v == nil {
		return none
	}
	typed, ok := v.(T)
	if !ok {
		panic(fmt.Sprintf("renderer: parameter %q is read as %T but is %T", name, none, v))
	}
	return typed
}

func paramNames(spec []Param) []string {
	names := make([]string, 0, len(spec))
	for _, p := range spec {
		names = append(names, p.Name)
	}
	slices.Sort(names)
	return names
}
