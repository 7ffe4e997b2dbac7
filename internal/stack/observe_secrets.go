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

// LearnSecrets is a mask.Learn for the instance of a service. d is nil if the files are not read, as in a destroy.
func LearnSecrets(ctx context.Context, instances *instance.Client, raw *incus.Instance, d *Draft) bool {
	r, _ := parseRecord(raw.Config[app.KeyArguments])
	if r == nil {
		return false
	}
	had := r.Config.App.load()
	now := d.serviceOf(had.Name)

	if !r.embedsSecrets() {
		m := mask.Of(ctx)
		compose.ShowNames(m, had)
		compose.HideVariables(m, had)
		for _, name := range slices.Sorted(maps.Keys(had.Environment)) {
			changed := now == nil || now.App.Environment[name] != had.Environment[name]
			m.Variable(name, had.Environment[name], changed) // it may be from an env file
		}
		return true
	}

	if now == nil || !r.sameTexts(*now) {
		return false
	}
	a := now.App
	a.Variables = d.Secrets
	return hasTexts(raw, a) && hasFiles(ctx, instances, raw.Name, a)
}

// serviceOf returns the service of an App; nil if there is none, or no Draft.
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

// embedsSecrets reports whether a secret may be in a file of the service, or be a part of a longer text. The instance doesn't tell which part.
func (r *record) embedsSecrets() bool {
	return r.Summary.Secrets != "" || r.Summary.Keys["secrets"] != "" || len(r.Env) > 0
}

// sameTexts reports whether a service still has all that can carry a secret, apart from the values of secrets_wo.
func (r *record) sameTexts(now compose.Service) bool {
	keys := shortDigests(now.Keys)
	changed := slices.ContainsFunc([]string{"command", "entrypoint", "files", "post_start", "pre_stop"}, func(key string) bool {
		return keys[key] != r.Summary.Keys[key]
	})
	return !changed && maps.Equal(r.Config.App.Environment, now.App.Environment)
}

// hasTexts reports whether the variables and the commands of an instance have the present values of secrets_wo.
func hasTexts(raw *incus.Instance, a renderer.App) bool {
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	withoutLauncher, _ := shellquote.Split(raw.Config[renderer.CommandKey])
	has := textsOf(settings.Variables, settings.Options, settings.Command, withoutLauncher)
	for key, value := range raw.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			has = append(has, name+"="+value)
		}
	}

	for _, text := range textsOf(a.Environment, a.Container.Options, a.Container.Command, a.Container.Args) {
		if renderer.HasPlaceholder(text) && !slices.Contains(has, a.Reveal(text)[0]) {
			return false
		}
	}
	return true
}

// textsOf returns each variable as NAME=value, and each word of the commands and the hooks.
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

// hasFiles is hasTexts for configs and secrets.
func hasFiles(ctx context.Context, instances *instance.Client, name string, a renderer.App) bool {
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
