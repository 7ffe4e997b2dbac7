package terraform

import (
	"maps"
	"slices"
	"strings"
)

// ShowOutput is the output of `terraform show -json` for a saved plan or for the state. It contains sensitive values in plain text.
type ShowOutput struct {
	Values     Values
	PriorState struct{ Values Values }    `json:"prior_state"`
	Changes    []ResourceChange           `json:"resource_changes"`
	Outputs    map[string]Change          `json:"output_changes"`
	Actions    []struct{ Address string } `json:"action_invocations"`
}

// Values holds the resources of a state.
type Values struct {
	Root Module `json:"root_module"`
}

// Module holds the resources of a module, and its child modules.
type Module struct {
	Resources []Resource
	Children  []Module `json:"child_modules"`
}

// OurResources returns this provider's managed resources in the module and its descendants.
func (m Module) OurResources() (all []Resource) {
	for _, r := range m.Resources {
		if r.IsOurs() {
			all = append(all, r)
		}
	}
	for _, child := range m.Children {
		all = append(all, child.OurResources()...)
	}
	return all
}

// Resource is a resource or a data source.
type Resource struct {
	Address, Mode, Type string
	Values              Object
}

// IsOurs reports whether r is a managed resource of this provider.
func (r Resource) IsOurs() bool {
	return r.Mode == "managed" && strings.HasPrefix(r.Type, "homelabops_")
}

// ResourceChange is the planned change of one resource.
type ResourceChange struct {
	Resource
	PreviousAddress string `json:"previous_address"`
	Deposed         string // set for the old object that an earlier create_before_destroy replacement has left behind
	Reason          string `json:"action_reason"`
	Change          Change
}

// Change describes how a resource or an output changes.
//
// Unknown, BeforeSensitive and AfterSensitive are marks. A mark is either true, which covers the whole value, or mirrors the structure of the value
// with true at each covered part. See IsMarked.
type Change struct {
	Actions         []string
	Before, After   any
	Unknown         any     `json:"after_unknown"`
	BeforeSensitive any     `json:"before_sensitive"`
	AfterSensitive  any     `json:"after_sensitive"`
	ReplacePaths    [][]any `json:"replace_paths"`
	Importing       *struct{}
}

// Object is a decoded JSON object, such as the attributes of a resource. It is untyped because the attributes differ between resource types.
type Object map[string]any

// AsObject returns value as an Object, or nil if it is not a JSON object.
func AsObject(value any) Object {
	o, _ := value.(map[string]any)
	return o
}

// Text returns a string attribute, or "" if the attribute is missing or not a string.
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

// RolloutSummary returns the provider's one-line description of an update, rollout_plan.summary, without its leading number ("#2: ").
func (o Object) RolloutSummary() string {
	_, text, _ := strings.Cut(o.Child("rollout_plan").Text("summary"), ": ")
	return text
}

// IsMarked reports whether a mark (see Change) covers all or part of an attribute.
func IsMarked(mark any, attribute string) bool {
	isWhole, _ := mark.(bool)
	return isWhole || hasMark(AsObject(mark)[attribute])
}

// hasMark reports whether mark contains true at any depth.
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
