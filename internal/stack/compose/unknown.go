package compose

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file handles variables whose values are "known after apply" (Input.UnknownNames), so that a project can still be planned.
//
// An unknown variable gets a marker string as its value. The marker can stay in keys that accept any text, such as environment, where it shows which
// services are affected. Other keys, such as image and ports, need a valid value. For those, the value is guessed: it is the variable's previous
// value, or else its default, or else "1".

const markerPrefix = "known-after-apply."

var anyMarker = regexp.MustCompile(regexp.QuoteMeta(markerPrefix) + `\w*\.`)

func unknownMarker(name string) string { return markerPrefix + name + "." }

// Guesses records where guessed values were used for unknown variables.
type Guesses struct {
	Keys     []string // service keys such as "image"; the empty string means a key outside the services
	Invented bool     // a value was made up, because the variable has neither a previous value nor a default
}

// KeepServices reports whether the set of services stays the same, whatever the real values turn out to be.
func (g Guesses) KeepServices() bool {
	return !slices.ContainsFunc(g.Keys, func(key string) bool { return key == "" || key == "profiles" || key == "extends" })
}

// UnsureError wraps an error that may disappear during the apply, once all variables are known and other resources have written their files.
type UnsureError struct{ error }

func (e UnsureError) Unwrap() error { return e.error }

// guessState is the reader's state for unknown variables.
type guessState struct {
	Guesses
	previousValues   map[string]string // the original Input.Variables, with the previous values of unknown variables
	affectedServices []string          // services in which a value was guessed
}

// setUnknownMarkers sets each unknown variable in r.Variables, the variables from Terraform, to its marker. It leaves the caller's map unchanged.
func (r *reader) setUnknownMarkers() {
	r.guesses.previousValues = r.Variables
	if len(r.UnknownNames) == 0 {
		return
	}

	r.Variables = map[string]string{}
	maps.Copy(r.Variables, r.guesses.previousValues)
	for _, name := range r.UnknownNames {
		r.Variables[name] = unknownMarker(name)
	}
}

// acceptsAnyText reports whether the key at path accepts any text and just passes it on to the service, so that a marker can stay there. An example
// of a path is [services web environment TZ].
func acceptsAnyText(path []string) bool {
	switch {
	case len(path) > 0 && strings.HasPrefix(path[0], "x-"):
		return true // an extension only matters where an alias refers to it, and that path is checked separately
	case len(path) < 3:
		return false
	case path[0] == "configs":
		return path[2] == "content"
	case path[0] != "services":
		return false
	case path[2] == "healthcheck":
		return len(path) > 3 && path[3] == "test"
	}
	return strings.HasPrefix(path[2], "x-") || slices.Contains([]string{"environment", "command", "entrypoint", "labels"}, path[2])
}

// substituteUnknown expands the variables in written. Unknown variables expand to their markers, or to guessed values if the text is used by a key
// that needs a valid value.
func (r *reader) substituteUnknown(written string, lookUp template.Mapping) (string, error) {
	marker := "" // the marker of an unknown variable that written uses, if any
	text, err := template.SubstituteWithOptions(written, func(name string) (string, bool) {
		value, set := lookUp(name)
		if len(r.UnknownNames) > 0 && anyMarker.MatchString(value) {
			marker = anyMarker.FindString(value)
		}
		return value, set
	}, template.WithoutLogging)

	switch {
	case marker == "":
		return text, err
	case r.recordGuesses(written): // a key needs a valid value, so substitute again with guesses
		return template.SubstituteWithOptions(written, func(name string) (string, bool) { return r.guess(written, name, lookUp) }, template.WithoutLogging)
	case !strings.Contains(text, marker): // as in ${NAME:+text}; append the marker to show that the result is unknown
		return text + marker, err
	}
	return text, err
}

// recordGuesses reports whether the text written is used by any key that needs a valid value. If so, it records those keys and the affected services.
// compose-go doesn't pass the key along with the text, so the text is looked up in r.scalars, the YAML values of all files with their key paths.
func (r *reader) recordGuesses(written string) (needed bool) {
	places := slices.DeleteFunc(slices.Clone(r.scalars), func(v scalar) bool { return v.text != written })
	if len(places) == 0 {
		places = []scalar{{}} // treat an unknown location as a key outside the services
	}

	for _, v := range places {
		switch {
		case acceptsAnyText(v.keyPath):
			continue
		case len(v.keyPath) > 2 && v.keyPath[0] == "services":
			r.guesses.Keys = append(r.guesses.Keys, v.keyPath[2])
		default:
			r.guesses.Keys = append(r.guesses.Keys, "")
		}
		needed = true
	}

	for _, v := range places {
		if needed && len(v.keyPath) > 1 && v.keyPath[0] == "services" {
			r.guesses.affectedServices = append(r.guesses.affectedServices, v.keyPath[1])
		}
	}
	return needed
}

// guess looks up the variable name for the text written, and replaces markers with guessed values. An unknown variable without a previous value
// counts as unset if the text has a default for it.
func (r *reader) guess(written, name string, lookUp template.Mapping) (string, bool) {
	value, set := lookUp(name)
	_, hadValue := r.guesses.previousValues[name]
	hasDefault := strings.Contains(written, "${"+name+":-") || strings.Contains(written, "${"+name+"-")
	if value == unknownMarker(name) && !hadValue && hasDefault {
		return "", false
	}

	return r.withoutMarkers(value), set
}

// withoutMarkers replaces each marker in text with the previous value of its variable, or with a made-up value.
func (r *reader) withoutMarkers(text string) string {
	return anyMarker.ReplaceAllStringFunc(text, func(found string) string {
		if former, there := r.guesses.previousValues[strings.Trim(strings.TrimPrefix(found, markerPrefix), ".")]; there {
			return former
		}
		r.guesses.Invented = true
		return "1" // valid as an image tag, a port and a user
	})
}

// profilesVariable returns the value of COMPOSE_PROFILES, or its previous value if it is unknown.
func (r *reader) profilesVariable() string {
	text := r.variables["COMPOSE_PROFILES"] // unlike r.Variables, which come from Terraform, r.variables also include secrets and env files
	if len(r.UnknownNames) == 0 || !anyMarker.MatchString(text) {
		return text
	}

	r.guesses.Keys = append(r.guesses.Keys, "profiles")
	return r.guesses.previousValues["COMPOSE_PROFILES"]
}

// wrapIfUnsure wraps err in an UnsureError if a guessed value or a missing file may have caused it.
func (r *reader) wrapIfUnsure(err error) error {
	if len(r.guesses.Keys) > 0 || r.hasMissingFile {
		return UnsureError{err}
	}
	return err
}

// assumeChangeOfUnknown marks the services that use unknown variables as changed. It marks all services if the set of services itself is uncertain.
func (r *reader) assumeChangeOfUnknown(p *Project) {
	if len(r.UnknownNames) == 0 {
		return
	}

	p.Guesses = r.guesses.Guesses
	if !p.Guesses.KeepServices() {
		p.AssumeChange()
		return
	}
	for n, s := range p.Services {
		usesUnknown := slices.Contains(r.guesses.affectedServices, s.Name) ||
			anyMarker.MatchString(fmt.Sprint(s.App.Environment, s.App.Container, s.App.Files, s.checkCommand()))
		if usesUnknown {
			p.Services[n].assumeChange()
		}
	}
}

// checkCommand returns the command of the service's health check.
func (s Service) checkCommand() []string {
	if s.App.Health == nil || s.App.Health.Exec == nil {
		return nil
	}
	return s.App.Health.Exec.Command
}

// AssumeChange marks all services as changed, so that the plan replaces their instances.
func (p *Project) AssumeChange() {
	for n := range p.Services {
		p.Services[n].assumeChange()
	}
}

// assumeChange flags the service, and alters its tag app.KeyContent, because a change of that tag replaces the instance.
func (s *Service) assumeChange() {
	s.Undecided = true
	s.App.Config[app.KeyContent] = digest(s.App.Config[app.KeyContent], markerPrefix)
}

// KnowsLabels reports whether all labels of the service are free of unknown variables.
func (s Service) KnowsLabels() bool {
	for name, value := range s.Labels {
		if anyMarker.MatchString(name) || (value != nil && anyMarker.MatchString(*value)) {
			return false
		}
	}
	return true
}
