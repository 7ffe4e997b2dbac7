package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// withFormerSecrets gives the secrets to the App of an instance that exists. Its check can't run if it needs a secret that has changed since.
func (l *live) withFormerSecrets(a renderer.App) renderer.App {
	a.Variables = l.secrets
	if a.Health == nil || a.Health.Exec == nil {
		return a
	}
	probe := a.Health.Exec
	command, rotated := strings.Join(probe.Command, " "), a.SecretsVersion != "" && a.SecretsVersion != fmt.Sprint(l.SecretsVersion.ValueInt64())
	switch {
	case !renderer.HasPlaceholder(command) || (!rotated && !renderer.HasPlaceholder(a.Reveal(command)[0])):
	case probe.Listens != 0:
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: probe.Listens}}
	default:
		a.Health, a.IgnoresImageCheck = nil, true
	}
	return a
}

// mask returns what hides the secrets of the stack, and those of its present instances.
func (l *live) mask() *mask.Mask {
	m := &mask.Mask{}
	var apps []renderer.App
	for _, want := range l.stack.Services {
		if apps = append(apps, want.App); want.Prior.Config != nil {
			apps = append(apps, want.Prior.Config.App)
		}
		m.Public += fmt.Sprintln(want.App.Name, want.App.Image, want.App.Devices, want.App.Ports)
		for _, v := range want.App.Volumes {
			m.Public += fmt.Sprintln(want.VolumeName("0", v), v.Path)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.secrets)) {
		m.Secret(name, l.secrets[name])
	}
	for _, v := range l.project.Private {
		if v.Secret {
			m.Secret(v.Name, v.Text)
		} else {
			m.Variable(v.Name, v.Text, true)
		}
	}
	for _, a := range apps {
		for _, name := range slices.Sorted(maps.Keys(a.Environment)) {
			m.Variable(name, a.Environment[name], false)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.input.Variables)) {
		m.Variable(name, l.input.Variables[name], false)
	}
	return m
}
