package stack

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file determines whether the secrets of an existing instance are known, so that they can be masked in output from that instance, such as logs.
// The record, the description of the service that the provider stores on the instance, has the plain environment variables, but not the values of
// secrets_wo or of Compose secrets. For those, the current configuration only helps if the instance was created with the same values.

// LearnSecrets implements mask.Learn for the instance of a service. It reports whether the mask in ctx, which hides secrets in output, now covers all
// secrets of the instance. d is nil if the Compose files are not loaded, as during a destroy.
func LearnSecrets(ctx context.Context, instances *instance.Client, raw *incus.Instance, d *Draft) bool {
	r, _ := parseRecord(raw.Config[app.KeyArguments])
	if r == nil {
		return false
	}
	recorded := r.Config.App.load()
	current := d.serviceOf(recorded.Name)

	if !r.embedsSecrets() {
		// The only possible secrets are plain environment variables, whose values are in the record.
		m := mask.Of(ctx)
		compose.ShowNames(m, recorded)
		compose.HideVariables(m, recorded)
		for _, name := range slices.Sorted(maps.Keys(recorded.Environment)) {
			changed := current == nil || current.App.Environment[name] != recorded.Environment[name]
			// A value that the configuration no longer has may have come from an env file, so hide it even if its name doesn't suggest a secret.
			m.Variable(name, recorded.Environment[name], changed)
		}
		return true
	}

	// The mask only has the current secrets, so they must be the ones that the instance was created with.
	if current == nil || !r.sameSecretSettings(*current) {
		return false
	}
	a := current.App
	a.Variables = d.Secrets // the values of secrets_wo, with which a.Reveal replaces their placeholders
	return settingsHaveCurrentSecrets(raw, a) && filesHaveCurrentSecrets(ctx, instances, raw.Name, a)
}

// serviceOf returns the Compose service with the given App name, or nil if there is none. d may be nil.
func (d *Draft) serviceOf(name string) *compose.Service {
	if d == nil {
		return nil
	}
	for _, s := range d.Project.Services {
		if s.App.Name == name {
			return &s
		}
	}
	return nil
}

// embedsSecrets reports whether a secret may be in a file of the service or inside a longer string. In that case, the instance does not reveal which
// part is the secret.
func (r *record) embedsSecrets() bool {
	usesSecretsArgument := r.Summary.SecretsVersion != "" // secrets_wo
	hasComposeSecrets := r.Summary.KeyDigests["secrets"] != ""
	usesDotEnv := len(r.EnvFileVars) > 0
	return usesSecretsArgument || hasComposeSecrets || usesDotEnv
}

// sameSecretSettings reports whether all settings that can contain a secret are the same in the record and in now. It does not compare the values of
// secrets_wo.
func (r *record) sameSecretSettings(now compose.Service) bool {
	keys := shortDigests(now.Keys)
	changed := slices.ContainsFunc([]string{"command", "entrypoint", "files", "post_start", "pre_stop"}, func(key string) bool {
		return keys[key] != r.Summary.KeyDigests[key]
	})
	return !changed && maps.Equal(r.Config.App.Environment, now.App.Environment)
}

// settingsHaveCurrentSecrets reports whether the environment variables and commands of the instance contain the current values of secrets_wo.
func settingsHaveCurrentSecrets(raw *incus.Instance, a renderer.App) bool {
	// The launcher is the provider's program that starts the service inside the container. Its settings hold the command. An instance without
	// a launcher has the command in renderer.CommandKey instead. Whatever can't be parsed stays empty, and so matches no secret.
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	withoutLauncher, _ := shellquote.Split(raw.Config[renderer.CommandKey])
	instanceTexts := textsOf(settings.Variables, settings.Options, settings.Command, withoutLauncher)
	for key, value := range raw.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			instanceTexts = append(instanceTexts, name+"="+value)
		}
	}

	for _, text := range textsOf(a.Environment, a.Container.Options, a.Container.Command, a.Container.Args) {
		// The configuration has a placeholder for each secret, which Reveal replaces with the current value.
		if renderer.HasPlaceholder(text) && !slices.Contains(instanceTexts, a.Reveal(text)[0]) {
			return false
		}
	}
	return true
}

// textsOf returns the strings that may contain a secret: each variable as NAME=value, and each word of the commands and the hooks.
func textsOf(variables map[string]string, options launcher.Options, commands ...[]string) []string {
	all := slices.Concat(commands...)
	for name, value := range variables {
		all = append(all, name+"="+value)
	}
	for _, hook := range slices.Concat(options.PostStart, options.PreStop) {
		all = append(all, textsOf(hook.Variables, launcher.Options{}, hook.Command)...)
	}
	return all
}

// filesHaveCurrentSecrets reports whether the instance's files from Compose configs and secrets contain the current values of secrets_wo.
func filesHaveCurrentSecrets(ctx context.Context, instances *instance.Client, name string, a renderer.App) bool {
	for _, f := range a.Files {
		if !renderer.HasPlaceholder(f.Content) {
			continue
		}
		content, _, err := instances.ReadFile(ctx, name, f.Path)
		if err != nil || content != a.Reveal(f.Content)[0] {
			return false
		}
	}
	return true
}
