package renderer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// Binding holds the settings needed to render an App's files again when the replicas of an upstream change. It is stored
// in the tags of the App's instances, so the upstream's rollout can read it even if the App is in another Terraform state.
type Binding struct {
	Params      Params            `json:"params,omitempty"` // already validated
	Environment map[string]string `json:"environment,omitempty"`
	Upstreams   map[string]string `json:"upstreams"` // upstream name to App name
}

// BindingOf returns the App's Binding as JSON, or "" if the App has no upstreams. The same App always gives the same
// text.
func BindingOf(a App) string {
	if len(a.Upstreams) == 0 {
		return ""
	}
	b := Binding{Params: a.Params, Environment: a.Environment, Upstreams: a.Uses()}
	text, err := json.Marshal(b)
	if err != nil {
		panic(fmt.Sprintf("renderer: a binding can't be written as JSON: %v", err)) // unreachable: a Binding contains only strings, numbers and booleans
	}
	return string(text)
}

// ParseBinding returns the App described by a Binding. It returns an error if the text doesn't match the type's
// parameters, for example because another release of the provider wrote it.
func ParseBinding(t Type, text string) (App, error) {
	var b Binding
	decoder := json.NewDecoder(bytes.NewReader([]byte(text)))
	decoder.UseNumber()
	if err := decoder.Decode(&b); err != nil {
		return App{}, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return App{}, errors.New("unexpected data after the JSON object")
	}
	if len(b.Upstreams) == 0 {
		return App{}, errors.New("the stored settings contain no upstreams")
	}
	a := App{AppSpec: AppSpec{Type: t.Name, Environment: b.Environment, Upstreams: map[string]Upstream{}}}
	given := map[string]any{}
	for name, v := range b.Params {
		given[name] = withoutNumbers(v)
	}
	if given["config_path"] == "/etc/haproxy/haproxy.cfg" { // format 0 stored the default of this former parameter
		delete(given, "config_path")
	}
	var problems []Problem
	a.Params, problems = CheckParams(t.Params, given)
	for name, other := range b.Upstreams {
		a.Upstreams[name] = Upstream{App: other}
	}
	var errs []error
	for _, p := range problems {
		errs = append(errs, p)
	}
	return a, errors.Join(errs...)
}

// withoutNumbers converts each json.Number in v to a type that CheckParams accepts.
func withoutNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, err := v.Float64()
		if err != nil {
			return v.String()
		}
		return f
	case []any:
		items := make([]any, 0, len(v))
		for _, item := range v {
			items = append(items, withoutNumbers(item))
		}
		return items
	case map[string]any:
		fields := map[string]any{}
		for name, field := range v {
			fields[name] = withoutNumbers(field)
		}
		return fields
	}
	return v
}

// WithReplicas returns a copy of the App with its upstreams' replicas filled in from the given map, which is keyed by
// upstream name. An upstream is unchanged if its entry is missing or names a different App.
func (a App) WithReplicas(lists map[string]Upstream) App {
	bound := map[string]Upstream{}
	for name, u := range a.Upstreams {
		if list, ok := lists[name]; ok && list.App == u.App {
			u = list
		}
		bound[name] = u
	}
	a.Upstreams = bound
	return a
}

// Named returns the sorted names of the Apps that this App uses as upstreams, without duplicates.
func (a App) Named() []string {
	return slices.Compact(slices.Sorted(maps.Values(a.Uses())))
}

// Uses returns the Apps that this App depends on, keyed by upstream name.
func (a App) Uses() map[string]string {
	apps := map[string]string{}
	for name, u := range a.Upstreams {
		apps[name] = u.App
	}
	return apps
}
