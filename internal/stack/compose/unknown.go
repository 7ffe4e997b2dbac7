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

// A plan may lack the value of a variable; see Input.Unknown. A marker stands for it in texts that a service only gets to read, such as its
// environment. Any other key needs a real value, so it gets the former one.

const markerPrefix = "known-after-apply."

var anyMarker = regexp.MustCompile(regexp.QuoteMeta(markerPrefix) + `\w*\.`)

func marker(name string) string { return markerPrefix + name + "." }

// Guesses says where a project was read with values that may be wrong.
type Guesses struct {
	Keys     []string // of services, such as "image". The empty key stands for all that is outside the services.
	Invented bool     // a variable has neither a former value nor a default
}

// KeepServices reports whether the project has the same services with any value.
func (g Guesses) KeepServices() bool {
	return !slices.ContainsFunc(g.Keys, func(key string) bool { return key == "" || key == "profiles" || key == "extends" })
}

// UnsureError is an error that may be gone when all variables are known, and the apply has written its files.
type UnsureError struct{ error }

func (e UnsureError) Unwrap() error { return e.error }

// guesser is the part of a reader for unknown variables.
type guesser struct {
	Guesses
	former   map[string]string // Input.Variables without markers
	affected []string          // the services that have one of Guesses.Keys
}

// markUnknown gives each unknown variable its marker.
func (r *reader) markUnknown() {
	r.guesses.former = r.Variables
	if len(r.Unknown) == 0 {
		return
	}

	r.Variables = map[string]string{}
	maps.Copy(r.Variables, r.guesses.former)
	for _, name := range r.Unknown {
		r.Variables[name] = marker(name)
	}
}

// onlyRead reports whether any text may stand at a path, and only changes what a service gets to read.
func onlyRead(path []string) bool {
	switch {
	case len(path) > 0 && strings.HasPrefix(path[0], "x-"):
		return true // it counts where its alias is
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

// substituteUnknown is template.SubstituteWithOptions for a text that may have unknown variables.
func (r *reader) substituteUnknown(written string, lookUp template.Mapping) (string, error) {
	marked := ""
	text, err := template.SubstituteWithOptions(written, func(name string) (string, bool) {
		value, set := lookUp(name)
		if len(r.Unknown) > 0 && anyMarker.MatchString(value) {
			marked = anyMarker.FindString(value)
		}
		return value, set
	}, template.WithoutLogging)

	switch {
	case marked == "":
		return text, err
	case r.noteGuesses(written):
		return template.SubstituteWithOptions(written, func(name string) (string, bool) { return r.guess(written, name, lookUp) }, template.WithoutLogging)
	case !strings.Contains(text, marked): // as in ${NAME:+text}
		return text + marked, err
	}
	return text, err
}

// noteGuesses records the keys with a text that need a real value, and reports whether there is one.
func (r *reader) noteGuesses(written string) (needed bool) {
	places := slices.DeleteFunc(slices.Clone(r.values), func(v value) bool { return v.text != written })
	if len(places) == 0 {
		places = []value{{}}
	}

	for _, v := range places {
		switch {
		case onlyRead(v.path):
			continue
		case len(v.path) > 2 && v.path[0] == "services":
			r.guesses.Keys = append(r.guesses.Keys, v.path[2])
		default:
			r.guesses.Keys = append(r.guesses.Keys, "")
		}
		needed = true
	}

	for _, v := range places {
		if needed && len(v.path) > 1 && v.path[0] == "services" {
			r.guesses.affected = append(r.guesses.affected, v.path[1])
		}
	}
	return needed
}

// guess returns the value of a variable in a text, without markers.
func (r *reader) guess(written, name string, lookUp template.Mapping) (string, bool) {
	value, set := lookUp(name)
	_, hadValue := r.guesses.former[name]
	hasDefault := strings.Contains(written, "${"+name+":-") || strings.Contains(written, "${"+name+"-")
	if value == marker(name) && !hadValue && hasDefault {
		return "", false
	}

	return r.withoutMarkers(value), set
}

func (r *reader) withoutMarkers(text string) string {
	return anyMarker.ReplaceAllStringFunc(text, func(found string) string {
		if former, there := r.guesses.former[strings.Trim(strings.TrimPrefix(found, markerPrefix), ".")]; there {
			return former
		}
		r.guesses.Invented = true
		return "1" // it is valid as a tag, a port and a user
	})
}

// profiles returns the value of COMPOSE_PROFILES.
func (r *reader) profiles() string {
	text := r.variables["COMPOSE_PROFILES"]
	if len(r.Unknown) == 0 || !anyMarker.MatchString(text) {
		return text
	}

	r.guesses.Keys = append(r.guesses.Keys, "profiles")
	return r.guesses.former["COMPOSE_PROFILES"]
}

// doubt returns an error of Load as an UnsureError if it is one.
func (r *reader) doubt(err error) error {
	if len(r.guesses.Keys) > 0 || r.lacksFile {
		return UnsureError{err}
	}
	return err
}

// markUndecided assumes that the unknown variables change the services that use them.
func (r *reader) markUndecided(p *Project) {
	if len(r.Unknown) == 0 {
		return
	}

	p.Guesses = r.guesses.Guesses
	if !p.Guesses.KeepServices() {
		p.AssumeChange()
		return
	}
	for n, s := range p.Services {
		if slices.Contains(r.guesses.affected, s.Name) || anyMarker.MatchString(fmt.Sprint(s.App.Environment, s.App.Container, s.App.Files, s.checkCommand())) {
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

// AssumeChange makes a plan give each service a new instance.
func (p *Project) AssumeChange() {
	for n := range p.Services {
		p.Services[n].assumeChange()
	}
}

func (s *Service) assumeChange() {
	s.Undecided = true
	s.App.Config[app.KeyContent] = digest(s.App.Config[app.KeyContent], markerPrefix)
}

// KnowsLabels reports whether no label of the service has an unknown variable.
func (s Service) KnowsLabels() bool {
	for name, value := range s.Labels {
		if anyMarker.MatchString(name) || (value != nil && anyMarker.MatchString(*value)) {
			return false
		}
	}
	return true
}
