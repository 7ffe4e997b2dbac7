package terraform

import (
	"maps"
	"slices"
	"strings"
)

// Shown is the output of `terraform show -json`, for a saved plan or for the state. It has sensitive values in plain text.
type Shown struct {
	Values  Values
	Prior   struct{ Values Values }    `json:"prior_state"`
	Changes []ResourceChange           `json:"resource_changes"`
	Outputs map[string]Change          `json:"output_changes"`
	Actions []struct{ Address string } `json:"action_invocations"`
}

// Values has the resources of a state.
type Values struct {
	Root Module `json:"root_module"`
}

// Module has resources.
type Module struct {
	Resources []Resource
	Children  []Module `json:"child_modules"`
}

// Ours returns the resources of this provider.
func (m Module) Ours() (all []Resource) {
	for _, r := range m.Resources {
		if r.IsOurs() {
			all = append(all, r)
		}
	}
	for _, child := range m.Children {
		all = append(all, child.Ours()...)
	}
	return all
}

// Resource is a resource or a data source.
type Resource struct {
	Address, Mode, Type string
	Values              Object
}

// IsOurs reports whether it is a resource of this provider.
func (r Resource) IsOurs() bool {
	return r.Mode == "managed" && strings.HasPrefix(r.Type, "homelabops_")
}

// ResourceChange is the plan of a resource.
type ResourceChange struct {
	Resource
	Previous string `json:"previous_address"`
	Deposed  string
	Reason   string `json:"action_reason"`
	Change   Change
}

// Change is the plan of a resource or an output. Each mark is true, or has the shape of its value.
type Change struct {
	Actions         []string
	Before, After   any
	Unknown         any     `json:"after_unknown"`
	BeforeSensitive any     `json:"before_sensitive"`
	AfterSensitive  any     `json:"after_sensitive"`
	ReplacePaths    [][]any `json:"replace_paths"`
	Importing       *struct{}
}

// Object has attributes. Their types differ between resources.
type Object map[string]any

// AsObject returns nil for any other value.
func AsObject(value any) Object {
	o, _ := value.(map[string]any)
	return o
}

// Text returns a string attribute; empty for any other.
func (o Object) Text(name string) string {
	text, _ := o[name].(string)
	return text
}

// Texts returns the strings in an attribute that is a list.
func (o Object) Texts(name string) (all []string) {
	list, _ := o[name].([]any)
	for _, element := range list {
		if text, isText := element.(string); isText {
			all = append(all, text)
		}
	}
	return all
}

// Child returns an attribute that is an object or a map.
func (o Object) Child(name string) Object { return AsObject(o[name]) }

// Summary returns rollout_plan.summary without its number.
func (o Object) Summary() string {
	_, text, _ := strings.Cut(o.Child("rollout_plan").Text("summary"), ": ")
	return text
}

// IsMarked reports whether a mark covers an attribute, or a part of it.
func IsMarked(mark any, attribute string) bool {
	isWhole, _ := mark.(bool)
	return isWhole || hasMark(AsObject(mark)[attribute])
}

func hasMark(mark any) bool {
	var parts []any
	switch m := mark.(type) {
	case bool:
		return m
	case []any:
		parts = m
	case map[string]any:
		parts = slices.Collect(maps.Values(m))
	}
	return slices.ContainsFunc(parts, hasMark)
}
