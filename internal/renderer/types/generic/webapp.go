package generic

import (
	"context"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// WebApp is the App type web-app: generic-stateful for an application that reads its folder and port from environment variables.
type WebApp struct{ Stateful }

// Environment variables that pass the folder and the port to the application.
const (
	storeVariable = "STORE_PATH"
	portVariable  = "PORT"
)

// Type implements renderer.Renderer.
func (WebApp) Type() renderer.Type {
	return renderer.Type{
		Name: "web-app",
		Description: "A web application that keeps its data in a folder, for example in a SQLite database. The folder must be on a volume. " +
			"The provider sets two environment variables: `" + storeVariable + "` is the data folder, and `" +
			portVariable + "` is the port of the application. With a [system image](images.md), root owns new volumes. If the application runs as another user, set `uid` in `volumes`. An instance is healthy when `/` returns a status from 200 to 399 on `port`. Set `health` to check a path that uses the data.",
		Image: "Use a container image, or a system image that starts the application at boot.",
		Class: app.ExclusiveHolder,
		Params: []renderer.Param{
			{Name: "store_path", Kind: renderer.String, Default: "/var/lib/app", Check: renderer.IsPath, Description: "Folder in which the application stores its data. It must be on one of the App's `volumes`."},
			{Name: "port", Kind: renderer.Port, Default: 8080, Description: "Port of the application."},
			reloadParam,
		},
		AsksPages: true,
	}
}

// Desired implements renderer.Renderer.
func (WebApp) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := base(a, id)
	for name, value := range variables(a.Params) {
		spec.Config["environment."+name] = value
	}
	return spec, nil
}

func variables(p renderer.Params) map[string]string {
	return map[string]string{storeVariable: p.String("store_path"), portVariable: strconv.Itoa(p.Int("port"))}
}

// Healthy implements renderer.Renderer.
func (WebApp) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	answers := renderer.Health{HTTP: &renderer.HTTPProbe{Port: a.Params.Int("port"), Path: "/"}}
	return a.HealthOr(answers).Probe(ctx, look, t)
}

// Validate implements renderer.Validator.
func (WebApp) Validate(a renderer.App) error {
	for _, reserved := range []struct{ name, param string }{{portVariable, "port"}, {storeVariable, "store_path"}} {
		if _, given := a.Environment[reserved.name]; given {
			return renderer.Problem{Path: "environment." + reserved.name, Summary: "Reserved environment variable",
				Detail: fmt.Sprintf("The provider sets %s to the value of the parameter %s: set that parameter instead.", reserved.name, reserved.param)}
		}
	}
	store := a.Params.String("store_path")
	if store == "" || !a.Known("volumes") {
		return nil
	}
	volume, ok := a.VolumeAt(store)
	if !ok {
		return renderer.Problem{Path: "volumes", Summary: "Missing volume", Detail: fmt.Sprintf("The folder %s (store_path) is not on a volume: "+
			"add volumes = { data = { path = %q, size = \"10GiB\" } }.", store, store)}
	}
	return volume.OneWriter()
}

// Ports implements renderer.Ports.
func (WebApp) Ports(a renderer.App) []int { return []int{a.Params.Int("port")} }
