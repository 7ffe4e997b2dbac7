package plan

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestStableNameOfExistingInstance(t *testing.T) {
	for _, one := range []struct {
		app      string
		replicas app.Replicas
		key      string
		now      string
		want     string
	}{
		{"web", app.Replicas{Count: 1}, "0", "web", "web"},
		{"web", app.Replicas{Count: 1}, "0", "web-g1", "web"},       // left by an interrupted update
		{"web", app.Replicas{Count: 2}, "0", "web", "web"},          // scaled up
		{"web", app.Replicas{Count: 1}, "0", "web-0", "web-0"},      // scaled down
		{"web", app.Replicas{Count: 1}, "0", "web-0-g1", "web-0"},   // created before the App had stable names
		{"web-g1", app.Replicas{Count: 1}, "0", "web-g1", "web-g1"}, // an App whose name ends like a generation
		{"web", app.Replicas{PerNode: true}, "g1", "web-g1", "web-g1"},
	} {
		s := DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{Name: one.app}}, Replicas: one.replicas}
		now := &inventory.Instance{Name: one.now, Tags: app.Tags{Generation: 1}}
		if got := s.instanceName(app.ExclusiveHolder, one.key, 2, now); got != one.want {
			t.Errorf("%s of App %s with %s replicas: got %s, want %s", one.now, one.app, one.replicas, got, one.want)
		}
	}
}
