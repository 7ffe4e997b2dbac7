package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// maskOf returns what hides the secrets of the stack, and those of its present instances.
func maskOf(w *stack.Work) *mask.Mask {
	m := &mask.Mask{}
	var apps []renderer.App
	for _, want := range w.Deployment.Services {
		if apps = append(apps, want.App); want.Prior.Config != nil {
			apps = append(apps, want.Prior.Config.App)
		}
		m.Public += fmt.Sprintln(want.App.Name, want.App.Image, want.App.Devices, want.App.Ports)
		for _, v := range want.App.Volumes {
			m.Public += fmt.Sprintln(want.VolumeName("0", v), v.Path)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.Secrets)) {
		m.Secret(name, w.Secrets[name])
	}
	for _, v := range w.Project.Private {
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
	for _, name := range slices.Sorted(maps.Keys(w.Input.Variables)) {
		m.Variable(name, w.Input.Variables[name], false)
	}
	return m
}
