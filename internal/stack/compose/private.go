package compose

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// privateValue is a value that no message may show: one of an env file, or a secret.
type privateValue struct {
	name, text string
	secret     bool
}

// hideSecrets gives a Mask the values that have been read so far.
func (r *reader) hideSecrets(m *mask.Mask, services []Service) {
	m.Public(r.Name)
	for _, s := range services {
		ShowNames(m, s.App)
	}

	for _, v := range r.private {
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
	m.Public(a.Name, a.Image, a.Devices, a.Ports)
	for _, share := range a.Container.Options.Shares {
		m.Public(share.String())
	}
	for _, v := range a.Volumes {
		m.Public(v.Name, v.Existing, v.Path)
		if v.Common != nil {
			m.Public(v.Common.Name())
		}
	}
}
