package compose

import (
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file keeps secrets out of errors and logs. It registers private values with a mask.Mask, which hides them in messages. It also registers the
// names that plans show anyway, so that the Mask doesn't hide a variable's value that is merely part of such a name.

// hideAnyLongValue tells mask.Mask.Variable to hide a long value even if the variable's name doesn't suggest a secret.
const hideAnyLongValue = true

// privateValue is a value that messages must not show: a secret, or a variable from an env file.
type privateValue struct {
	name, value string
	isSecret    bool // the value is known to be a secret, so it is hidden regardless of its name
}

// substitution records the result of expanding a text, and the private variables that it used.
type substitution struct {
	result    string
	variables []privateValue
}

// includedVariables returns the substituted variables that come from the env files of included projects. compose-go reads those files itself, so
// their values are missing from r.privateValues.
func (r *reader) includedVariables() (all []privateValue) {
	for _, written := range slices.Sorted(maps.Keys(r.privateSubstitutions)) {
		for _, s := range r.privateSubstitutions[written] {
			all = append(all, s.variables...)
		}
	}
	// A variable that has the same value in the stack itself doesn't come from an included project.
	return slices.DeleteFunc(all, func(v privateValue) bool { return r.variables[v.name] == v.value })
}

// hideSecrets registers with m the public names and private values that have been read so far.
func (r *reader) hideSecrets(m *mask.Mask, services []Service) {
	m.Public(r.Name, r.declaredNames("services"), r.declaredNames("volumes"), r.declaredNames("networks"))
	for file := range r.scannedFiles {
		m.Public(r.displayPath(file))
	}
	for _, s := range services {
		ShowNames(m, s.App)
	}

	for _, v := range slices.Concat(r.privateValues, r.includedVariables()) {
		if v.isSecret {
			m.Secret(v.name, v.value)
		} else {
			m.Variable(v.name, v.value, hideAnyLongValue)
		}
	}
	for _, s := range services {
		HideVariables(m, s.App)
	}
	m.Variables(r.Variables)
}

// HideVariables registers with m the environment variables of a service and its hooks, and the passwords of its network shares.
func HideVariables(m *mask.Mask, a renderer.App) {
	m.Variables(a.Environment)
	for _, share := range a.Container.Options.Shares {
		m.Variable("PASSWORD", share.Option("password"), hideAnyLongValue)
	}
	for _, hook := range slices.Concat(a.Container.Options.PostStart, a.Container.Options.PreStop) {
		m.Variables(hook.Variables)
	}
}

// ShowNames registers with m the names, paths and ports of a service that are public, because plans show them anyway.
func ShowNames(m *mask.Mask, a renderer.App) {
	m.Public(a.Name, a.Config[app.KeyService], a.Image, a.Devices, a.Ports)
	for _, share := range a.Container.Options.Shares {
		m.Public(share.String())
	}
	for _, v := range a.Volumes {
		m.Public(v.Name, v.Existing, v.Path)
		if v.Common != nil { // a volume of the stack
			m.Public(v.Common.Name(), v.Common.Folder)
		}
	}
}
