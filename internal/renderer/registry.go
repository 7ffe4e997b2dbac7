package renderer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ErrUnknownType means that there is no App type with the given name.
var ErrUnknownType = errors.New("unknown App type")

// Registry holds the App types by name.
type Registry struct {
	renderers map[string]Renderer
}

// NewRegistry returns a registry of the given types. It returns an error for duplicate names and for types with invalid
// upstreams.
func NewRegistry(renderers ...Renderer) (*Registry, error) {
	r := &Registry{renderers: map[string]Renderer{}}
	for _, renderer := range renderers {
		name := renderer.Type().Name
		if name == "" {
			return nil, fmt.Errorf("renderer %T has a type without a name", renderer)
		}
		if other, taken := r.renderers[name]; taken {
			return nil, fmt.Errorf("App type %q is registered twice: %T and %T", name, other, renderer)
		}
		if err := bindable(renderer); err != nil {
			return nil, err
		}
		r.renderers[name] = renderer
	}
	return r, nil
}

// bindable checks the requirements for an App type that has upstreams:
//   - It must support reloads, which is how its instances learn an upstream's new addresses.
//   - It must have no secret parameters, because its parameters are stored on the instances.
func bindable(r Renderer) error {
	t := r.Type()
	if !t.TracksReplicas() {
		return nil
	}
	if _, ok := r.(Reloader); !ok {
		return fmt.Errorf("App type %q has upstreams, which need reloads: %T does not support reloads", t.Name, r)
	}
	if declaresSecret(t.Params) {
		return fmt.Errorf("App type %q has upstreams, so its parameters are stored on the instances: declare its secret parameter in Type.Secrets instead", t.Name)
	}
	return nil
}

// Get returns the renderer of a type, or an ErrUnknownType that lists the valid types.
func (r *Registry) Get(name string) (Renderer, error) {
	if renderer, ok := r.renderers[name]; ok {
		return renderer, nil
	}
	return nil, fmt.Errorf("%w %q. %s", ErrUnknownType, name, strings.TrimSuffix(Suggestion(name, r.Types(), "types"), "."))
}

// Types returns the sorted names of all types.
func (r *Registry) Types() []string { return slices.Sorted(maps.Keys(r.renderers)) }
