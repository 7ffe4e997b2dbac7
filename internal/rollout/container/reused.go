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

// This file works around image deduplication in Incus 7.5.1. Images with identical files share one copy on the server, and that copy has the settings
// (command, user, variables) of the image that was downloaded first. A later image that gets this copy is called "reused". The functions here give a
// container of a reused image the settings of its own image.

// correctProcess rebuilds s.process from the image's configuration in the registry, and records which variables differ in the server's copy.
func (s *Setup) correctProcess(ctx context.Context, instances *instance.Client) error {
	imageConfig := s.Image.Config
	found, err := readImageAccounts(ctx, instances, s.tempInstanceRequest())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	user, err := launcher.FindAccount(cmp.Or(imageConfig.User, "0"), nil, found.passwd, found.group)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}

	serverCopy := s.process
	s.process = imageProcess{
		command: slices.Concat(imageConfig.Entrypoint, imageConfig.Command), signal: imageConfig.StopSignal,
		dir: cmp.Or(imageConfig.WorkingDir, "/"), user: *user, complete: true,
		variables: map[string]string{
			"PATH": serverCopy.variables["PATH"], "TERM": serverCopy.variables["TERM"], "HOME": cmp.Or(user.Home, serverCopy.variables["HOME"]),
		},
	}
	maps.Copy(s.process.variables, imageConfig.Env)

	for name := range serverCopy.variables {
		if _, stays := s.process.variables[name]; !stays {
			s.process.outdated = append(s.process.outdated, name)
		}
	}
	for name, value := range s.process.variables {
		if value != serverCopy.variables[name] {
			s.process.outdated = append(s.process.outdated, name)
		}
	}
	slices.Sort(s.process.outdated)
	return nil
}

// correctKeys explicitly sets the configuration keys that Incus would otherwise take from the server's copy. Unlike the launcher's settings, these keys
// also apply to health checks and `incus exec`.
func (s *Setup) correctKeys(spec renderer.Spec, config map[string]string) {
	p := s.process
	own := renderer.Container{Command: p.command, WorkingDir: p.dir, User: fmt.Sprintf("%d:%d", p.user.UID, p.user.GID)}
	for key, value := range own.Config() {
		config[key] = cmp.Or(config[key], profileValue(s.Site, key), value)
	}

	var keys []string
	for _, name := range p.outdated {
		if incusCanPass(p.variables[name]) && !s.userSetsVariable(spec, name) {
			config["environment."+name] = p.variables[name]
			keys = append(keys, "environment."+name)
		}
	}
	if len(keys) > 0 {
		config[app.KeyImageVariables] = strings.Join(keys, " ")
	}
}

// correctVariables has the launcher make the corrections that a configuration key can't express: unsetting a variable that only the server's copy
// defines, and setting a value that Incus can't pass.
func (s *Setup) correctVariables(spec renderer.Spec, settings *launcher.Settings) {
	for _, name := range s.process.outdated {
		value, stays := s.process.variables[name]
		switch {
		case s.userSetsVariable(spec, name), slices.Contains(settings.Unset, name), slices.Contains(settings.Derived, name):
		case !stays:
			settings.Unset = append(slices.Clone(settings.Unset), name)
		case !incusCanPass(value):
			settings.Variables[name] = value
		}
	}
}
