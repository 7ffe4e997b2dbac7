package generic

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Stateful is the App type generic-stateful: any image whose data is on volumes.
type Stateful struct{ Stateless }

var _ renderer.Validator = Stateful{}

// Type implements renderer.Renderer.
func (Stateful) Type() renderer.Type {
	return renderer.Type{
		Name: "generic-stateful",
		Description: "Any application that keeps its data on volumes, such as Vaultwarden, Grafana or Forgejo. " +
			"Add a volume for each data folder that the image's documentation lists. At least one volume is required. Choose a health check that uses the data.",
		Image:  "Use any container image, or a system image that starts the application at boot. Configure it with `environment` and `files`.",
		Class:  app.ExclusiveHolder,
		Params: []renderer.Param{reloadParam},

		HealthFromImage: true,
		AsksPages:       true,
	}
}

// Validate implements renderer.Validator.
func (Stateful) Validate(a renderer.App) error {
	for _, v := range a.Volumes {
		if err := v.OneWriter(); err != nil {
			return err
		}
	}
	if len(a.Volumes) > 0 || !a.Known("volumes") {
		return nil
	}
	return renderer.Problem{Path: "volumes", Summary: "Missing volume", Detail: "Without a volume, each update would delete the application's data. " +
		"Add volumes = { data = { path = \"/data\", size = \"10GiB\" } } and replace /data with the application's data folder. For software without data, use the type generic-stateless."}
}
