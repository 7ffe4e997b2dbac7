package container

import (
	"cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// personalize gives an instance what depends on its replica and its node, and so is in no hash. It returns the lines of raw.lxc for that.
func personalize(spec renderer.Spec, config map[string]string, settings *launcher.Settings) (lines []string) {
	id := app.IdentityOf(config)
	id.Node, id.Instance = config["environment.HOMELABOPS_NODE"], config["environment.HOMELABOPS_INSTANCE"]
	service := config[app.KeyStack] + "_" + config[app.KeyService]
	for name, value := range variables(spec) {
		if settings.Templates && app.HasTemplate(value) {
			settings.Variables[name] = id.FillTemplates(value, service)
		}
	}
	// RabbitMQ, for one, would ignore its data under the host name of a stand-in.
	hostname := cmp.Or(id.FillTemplates(settings.Hostname, service), app.UsualName(id.App, id.Instance, id.Node))
	if hostname != id.Instance {
		lines = append(lines, "lxc.uts.name = "+hostname)
	}
	return lines
}
