package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus 7.5.1 keeps one copy of all images that have the same files, with the settings of the first. This file gives an instance those of its own.

// correctProcess replaces what the server says about a reused image with what its registry says.
func (s *Setup) correctProcess(ctx context.Context, instances *instance.Client) error {
	own := s.Image.Config
	found, err := readImage(ctx, instances, s.reader())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	user, err := launcher.FindAccount(cmp.Or(own.User, "0"), nil, found.passwd, found.group)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}

	old := s.process
	s.process = process{
		command: slices.Concat(own.Entrypoint, own.Command), signal: own.StopSignal, dir: cmp.Or(own.WorkingDir, "/"), user: *user, complete: true,
		variables: map[string]string{"PATH": old.variables["PATH"], "TERM": old.variables["TERM"], "HOME": cmp.Or(user.Home, old.variables["HOME"])},
	}
	maps.Copy(s.process.variables, own.Env)

	for name := range old.variables {
		if _, stays := s.process.variables[name]; !stays {
			s.process.outdated = append(s.process.outdated, name)
		}
	}
	for name, value := range s.process.variables {
		if value != old.variables[name] {
			s.process.outdated = append(s.process.outdated, name)
		}
	}
	slices.Sort(s.process.outdated)
	return nil
}

// correctKeys sets the keys that Incus would take from its copy of a reused image. They also count for health checks and `incus exec`.
func (s *Setup) correctKeys(spec renderer.Spec, config map[string]string) {
	p := s.process
	own := renderer.Container{Command: p.command, WorkingDir: p.dir, User: fmt.Sprintf("%d:%d", p.user.UID, p.user.GID)}
	for key, value := range own.Config() {
		config[key] = cmp.Or(config[key], fromProfiles(s.Site, key), value)
	}

	var keys []string
	for _, name := range p.outdated {
		if incusPasses(p.variables[name]) && !s.setsVariable(spec, name) {
			config["environment."+name] = p.variables[name]
			keys = append(keys, "environment."+name)
		}
	}
	if len(keys) > 0 {
		config[app.KeyImageVariables] = strings.Join(keys, " ")
	}
}

// correctVariables makes the launcher do what no key can.
func (s *Setup) correctVariables(spec renderer.Spec, l *launcher.Settings) {
	for _, name := range s.process.outdated {
		value, stays := s.process.variables[name]
		switch {
		case s.setsVariable(spec, name), slices.Contains(l.Unset, name), slices.Contains(l.Derived, name):
		case !stays:
			l.Unset = append(slices.Clone(l.Unset), name)
		case !incusPasses(value):
			l.Variables[name] = value
		}
	}
}
