package compose

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// privateValue is a value that no message may show: one of an env file, or a secret.
type privateValue struct {
	name, text string
	secret     bool
}

// substitution is a text into which private variables were put.
type substitution struct {
	result    string
	variables []privateValue
}

// includedVariables returns the used ones from the env files of included projects, which compose-go reads.
func (r *reader) includedVariables() (all []privateValue) {
	for _, written := range slices.Sorted(maps.Keys(r.withheld)) {
		for _, s := range r.withheld[written] {
			all = append(all, s.variables...)
		}
	}
	return slices.DeleteFunc(all, func(v privateValue) bool { return r.variables[v.name] == v.text })
}

// hideSecrets gives a Mask the values that have been read so far.
func (r *reader) hideSecrets(m *mask.Mask, services []Service) {
	m.Public(r.Name, r.declared("services"), r.declared("volumes"), r.declared("networks"))
	for file := range r.seen {
		m.Public(r.shown(file))
	}
	for _, s := range services {
		ShowNames(m, s.App)
	}

	for _, v := range slices.Concat(r.private, r.includedVariables()) {
		if v.secret {
			m.Secret(v.name, v.text)
		} else {
			m.Variable(v.name, v.text, true)
		}
	}
	for _, s := range services {
		HideVariables(m, s.App)
	}
	m.Variables(r.Variables)
}

// HideVariables gives a Mask the variables of a service and of its hooks.
func HideVariables(m *mask.Mask, a renderer.App) {
	m.Variables(a.Environment)
	for _, share := range a.Container.Options.Shares {
		m.Variable("PASSWORD", share.Option("password"), true)
	}
	for _, hook := range slices.Concat(a.Container.Options.PostStart, a.Container.Options.PreStop) {
		m.Variables(hook.Variables)
	}
}

// ShowNames tells a Mask what plans show of a service anyway.
func ShowNames(m *mask.Mask, a renderer.App) {
	m.Public(a.Name, a.Config[app.KeyService], a.Image, a.Devices, a.Ports)
	for _, share := range a.Container.Options.Shares {
		m.Public(share.String())
	}
	for _, v := range a.Volumes {
		m.Public(v.Name, v.Existing, v.Path)
		if v.Common != nil {
			m.Public(v.Common.Name(), v.Common.Folder)
		}
	}
}
