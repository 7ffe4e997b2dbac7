package renderer

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// upstreamName matches valid keys in upstreams. It is strict, because the keys become part of configuration files.
var upstreamName = regexp.MustCompile(`^[a-z]([a-z0-9_-]{0,30}[a-z0-9])?$`)

// TracksReplicas reports whether Apps of this type get the address of each upstream replica. If not, the type accepts any
// upstream, and its Apps connect to their upstreams by name.
func (t Type) TracksReplicas() bool { return len(t.Upstreams) > 0 }

// Upstream returns the specification of the named upstream, and reports whether the App type accepts that name.
func (t Type) Upstream(name string) (UpstreamSpec, bool) {
	for _, exact := range []bool{true, false} {
		for _, spec := range t.Upstreams {
			if exact && spec.Name == name || !exact && spec.Name == "" {
				return spec, true
			}
		}
	}
	return UpstreamSpec{}, !t.TracksReplicas()
}

// CheckUpstreams validates an App's upstreams without contacting Incus.
func CheckUpstreams(t Type, a App) []Problem {
	var problems []Problem
	refuse := func(at, summary, format string, args ...any) {
		problems = append(problems, Problem{at, summary, fmt.Sprintf(format, args...)})
	}
	var known []string
	for _, spec := range t.Upstreams {
		if spec.Name == "" {
			continue
		}
		known = append(known, spec.Name)
		if _, given := a.Upstreams[spec.Name]; spec.Required && !given {
			refuse("upstreams", "Missing upstream", "Apps of type %s need the upstream %q: %s", t.Name, spec.Name, spec.Description)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(a.Upstreams)) {
		at, other := "upstreams."+name, a.Upstreams[name].App
		if spec, ok := t.Upstream(name); !ok {
			refuse(at, "Unknown upstream", "Apps of type %s have no upstream %q. %s", t.Name, name, Suggestion(name, known, "upstreams"))
		} else if spec.Name == "" && !upstreamName.MatchString(name) {
			refuse(at, "Invalid upstream name", "%q is not a valid name: use up to 32 lower-case letters, digits, dashes and underscores. Begin with a letter and end with a letter or digit.", name)
		}
		switch err := app.CheckName(other); {
		case other == a.Name && other != "":
			refuse(at, "App is its own upstream", "The upstream %s refers to the App %q itself.", name, other)
		case err != nil:
			refuse(at, "Invalid App", "The upstream %s is not a valid App: %s", name, sentence(err))
		}
	}
	return problems
}

// Takes returns an error if the upstream doesn't accept Apps of the given type.
func (s UpstreamSpec) Takes(kind string) error {
	if len(s.Types) == 0 || slices.Contains(s.Types, kind) {
		return nil
	}
	return fmt.Errorf("its type is %s, not %s", kind, strings.Join(s.Types, " or "))
}
