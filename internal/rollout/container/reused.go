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

// correctReusedProcess rebuilds s.imageProcess from the image's configuration in the registry, and records which variables differ in the server's copy.
func (s *Setup) correctReusedProcess(ctx context.Context, instances *instance.Client) error {
	imageConfig := s.Image.Config
	found, err := readImageAccounts(ctx, instances, s.tempInstanceRequest())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	user, err := launcher.FindAccount(cmp.Or(imageConfig.User, "0"), nil /* no extra groups */, found.passwd, found.group)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}

	serverCopy := s.imageProcess
	s.imageProcess = imageProcess{
		command: slices.Concat(imageConfig.Entrypoint, imageConfig.Command), stopSignal: imageConfig.StopSignal,
		workDir: cmp.Or(imageConfig.WorkingDir, "/"), user: *user, isComplete: true,
		variables: map[string]string{
			"PATH": serverCopy.variables["PATH"], "TERM": serverCopy.variables["TERM"], "HOME": cmp.Or(user.Home, serverCopy.variables["HOME"]),
		},
	}
	maps.Copy(s.imageProcess.variables, imageConfig.Env)

	// A variable is stale if only the server's copy has it, or if its value there is different.
	for name := range serverCopy.variables {
		if _, isInImage := s.imageProcess.variables[name]; !isInImage {
			s.imageProcess.staleVariables = append(s.imageProcess.staleVariables, name)
		}
	}
	for name, value := range s.imageProcess.variables {
		if value != serverCopy.variables[name] {
			s.imageProcess.staleVariables = append(s.imageProcess.staleVariables, name)
		}
	}
	slices.Sort(s.imageProcess.staleVariables)
	return nil
}

// correctReusedKeys explicitly sets the configuration keys that Incus would otherwise take from the server's copy. Unlike the launcher's settings, these keys
// also apply to health checks and `incus exec`.
func (s *Setup) correctReusedKeys(spec renderer.Spec, config map[string]string) {
	p := s.imageProcess
	imageDefaults := renderer.Container{Command: p.command, WorkingDir: p.workDir, User: fmt.Sprintf("%d:%d", p.user.UID, p.user.GID)}
	for key, value := range imageDefaults.Config() {
		config[key] = cmp.Or(config[key], profileValue(s.Site, key), value)
	}

	var keys []string
	for _, name := range p.staleVariables {
		if incusCanPass(p.variables[name]) && !s.userSetsVariable(spec, name) {
			config["environment."+name] = p.variables[name]
			keys = append(keys, "environment."+name)
		}
	}
	if len(keys) > 0 {
		config[app.KeyImageVariables] = strings.Join(keys, " ") // marks these keys as corrections, as opposed to variables that the user has set
	}
}

// correctReusedVariables has the launcher make the corrections that a configuration key can't express: unsetting a variable that only the server's copy
// defines, and setting a value that Incus can't pass.
func (s *Setup) correctReusedVariables(spec renderer.Spec, settings *launcher.Settings) {
	for _, name := range s.imageProcess.staleVariables {
		value, isInImage := s.imageProcess.variables[name]
		switch {
		case s.userSetsVariable(spec, name), slices.Contains(settings.Unset, name), slices.Contains(settings.DerivedVars, name):
			// The image's value doesn't matter: the user sets the variable, or the launcher already unsets or computes it.
		case !isInImage:
			settings.Unset = append(slices.Clone(settings.Unset), name)
		case !incusCanPass(value):
			settings.Variables[name] = value
		}
	}
}
