package haproxy

import (
	"cmp"
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/keepalived"
)

// This file supports the deprecated parameter config_path, and instances that were created in format 0, the first version of the provider's stored data.

// configPathParam has no Default, because a default would change the stored renderer.Binding of every App that doesn't set the parameter.
var configPathParam = renderer.Param{
	Name: "config_path", Kind: renderer.String, Check: renderer.IsPath, Description: "Path of the configuration file.",
	Deprecated: "Remove it: the provider starts container images with `" + configPath + "`, and system images read that file.",
}

// pathOf returns the path of the App's configuration file.
func pathOf(a renderer.App) string { return cmp.Or(a.Params.String(configPathParam.Name), configPath) }

// Format0 implements renderer.Format0Renderer. In format 0, the path of the configuration file was always part of the instance's configuration and of the
// Binding.
func (Renderer) Format0(a renderer.App, spec *renderer.Spec) {
	spec.Config["user.haproxy.config"] = pathOf(a)
	a.Params = maps.Clone(a.Params)
	a.Params[configPathParam.Name] = pathOf(a)
	spec.InPlace.Binding = renderer.BindingOf(a)
	if a.Floating != nil {
		keepalived.Format0(spec.Files)
	}
}
