package rollout_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/version"
)

// unupgradable has the version rules of PostgreSQL, but can't upgrade its data.
type unupgradable struct{ fakeType }

func (unupgradable) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.ExclusiveHolder}
}

func TestRefusedUpgradeSaysThatAnInterruptedOneWasRolledBack(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		types, err := renderer.NewRegistry(unupgradable{})
		must(t, err)
		s.Types, s.desired.App.Type = types, "postgres"
		s.server.AddImage("web/16.4", "16.4")
		s.server.AddImage("web/17.2", "17.2")
		s.exclusive()
		s.desired = s.to("16.4")
		s.mustCreate()
		s.fails(s.upgrade("17.2")).as(inventory.ErrRefused, "does not support major upgrades", "Nothing was changed")

		must(t, s.server.Edit("web", func(i *incus.Instance) {
			i.Config[app.KeyUpgrade], i.Status, i.StatusCode = string(app.OldWriter), incus.StatusStopped, 102
		}))
		failure := s.fails(s.upgrade("17.2"))
		failure.as(inventory.ErrRefused, "does not support major upgrades", "interrupted major upgrade was rolled back")
		if strings.Contains(failure.err.Error(), "Nothing was changed") {
			t.Errorf("the run restarted the instance, but says: %v", failure.err)
		}
		s.expect("afterwards", "web active 16.4 Running → nothing")
	})
}
