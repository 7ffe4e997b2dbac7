package renderertest

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// App returns an App with the given parameters and fills in defaults. It ends the test if they are invalid.
func App(t testing.TB, r renderer.Renderer, params map[string]any) renderer.App {
	t.Helper()
	checked, problems := renderer.CheckParams(r.Type().Params, params)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	return renderer.App{AppSpec: renderer.AppSpec{Name: "web", Type: r.Type().Name, Image: "web/1.27.3", Version: "1.27.3", Replicas: 1, Params: checked}}
}

// Problems validates params and returns any problems. If params are valid, it builds an App from them and validates the
// App. The optional change function can edit the App first.
func Problems(r renderer.Renderer, params map[string]any, change func(*renderer.App)) []renderer.Problem {
	checked, problems := renderer.CheckParams(r.Type().Params, params)
	if len(problems) > 0 {
		return problems
	}
	a := renderer.App{AppSpec: renderer.AppSpec{Name: "web", Type: r.Type().Name, Image: "web/1.27.3", Replicas: 1, Params: checked}}
	if change != nil {
		change(&a)
	}
	return renderer.Check(r, a)
}

// Desired renders an App and checks that its hashes don't depend on node, instance and generation.
func Desired(t testing.TB, r renderer.Renderer, a renderer.App) renderer.Spec {
	t.Helper()
	spec, err := r.Desired(a, app.Identity{App: a.Name, Replica: "0"})
	if err != nil {
		t.Fatal(err)
	}
	again, err := r.Desired(a, app.Identity{App: a.Name, Replica: "0", Node: "n1", Instance: "web-g7", Generation: 7})
	if err != nil {
		t.Fatal(err)
	}
	if spec.ColdHash(a.Image, a.Version) != again.ColdHash(a.Image, a.Version) || spec.InPlaceHash() != again.InPlaceHash() {
		t.Errorf("type %s: hashes depend on node, instance or generation", a.Type)
	}
	return spec
}
