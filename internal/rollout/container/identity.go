package container

import (
	"cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// applyIdentity sets the values that differ from instance to instance, and are therefore not part of the spec's hash: the host name, and variables with
// Docker Swarm templates such as {{.Task.Slot}}. It writes the expanded variables to settings, and returns the raw.lxc line for the host name if that
// differs from the instance's name.
func applyIdentity(spec renderer.Spec, config map[string]string, settings *launcher.Settings) (lines []string) {
	id := app.IdentityOf(config)
	id.Node, id.Instance = config["environment.HOMELABOPS_NODE"], config["environment.HOMELABOPS_INSTANCE"]
	swarmService := config[app.KeyStack] + "_" + config[app.KeyService] // the name that the service would have in Docker Swarm

	for name, value := range specVariables(spec) {
		if settings.Templates && app.HasTemplate(value) {
			settings.Variables[name] = id.FillTemplates(value, swarmService)
		}
	}

	// An instance that substitutes for one on an offline node has a different name, but keeps the usual host name. RabbitMQ, for example, would ignore
	// its data under another host name.
	hostname := cmp.Or(id.FillTemplates(settings.Hostname, swarmService), app.UsualName(id.App, id.Instance, id.Node))
	if hostname != id.Instance {
		lines = append(lines, "lxc.uts.name = "+hostname)
	}
	return lines
}
