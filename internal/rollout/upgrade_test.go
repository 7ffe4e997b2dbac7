package rollout_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// unupgradable has the version rules of PostgreSQL, but can't upgrade its data.
type unupgradable struct{ rollouttest.FakeType }

func (unupgradable) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.ExclusiveHolder}
}

func TestTypeWithoutUpgraderIsNotUpgraded(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		types, err := renderer.NewRegistry(unupgradable{})
		must(t, err)
		s.Types, s.Desired.App.Type = types, "postgres"
		s.Server.AddImage("web/16.4", "16.4")
		s.Server.AddImage("web/17.2", "17.2")
		s.Exclusive()
		s.Desired = s.To("16.4")
		s.MustCreate()
		s.Fails(s.Upgrade("17.2")).As(inventory.ErrRefused, "does not support major upgrades", "Nothing was changed")
	})
}

func TestRefusedUpgradeSaysThatAnInterruptedOneWasRolledBack(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.MustCreateDatabase(1)
		s.Desired.App.Volumes = []renderer.Volume{{Name: "data", Path: "/elsewhere"}}
		s.Fails(s.Upgrade("17.2")).As(inventory.ErrRefused, "has a new path", "Nothing was changed")

		must(t, s.Server.Edit("web", func(i *incus.Instance) {
			i.Config[app.KeyUpgrade] = string(app.OldWriter)
			i.Status = incus.StatusStopped
			i.StatusCode = 102
		}))
		failure := s.Fails(s.Upgrade("17.2"))
		failure.As(inventory.ErrRefused, "has a new path", "interrupted major upgrade was rolled back")
		if strings.Contains(failure.Err.Error(), "Nothing was changed") {
			t.Errorf("the run restarted the instance, but says: %v", failure.Err)
		}
		if got := s.Has(); !strings.HasPrefix(got, "web active 16.4 Running → ") {
			t.Errorf("afterwards the App has %s, want the old version running", got)
		}
	})
}

// The name of a database's volume has the generation that wrote it, which the new instance doesn't have.
func TestPlanFindsTheVolumeThatIsLeftOfAMajorUpgrade(t *testing.T) {
	for _, c := range []struct{ name, left, deleted, version string }{
		{"the old data", "web-0-data-g0", "web-0-data-g1", rollouttest.OldMajor},
		{"the new data", "web-0-data-g1", "web-0-data-g0", rollouttest.NewMajor},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.AsDatabase(1)
				s.noteBuilds(s.Must(s.Create()).App)
				s.noteBuilds(s.Must(s.Upgrade(rollouttest.NewMajor)).App)
				s.Server.Remove("web")
				s.Server.RemoveVolume(incustest.DefaultPool, c.deleted)

				want := rollouttest.ToUpdateFrom(rollouttest.NewMajor, s.To(c.version))
				want.Prior.Generations = map[string]int{"0": 1}
				problems, err := s.Problems(want, inventory.App{Name: "web"})
				if err != nil || len(problems) > 0 {
					t.Errorf("the plan has the problems %v (%v), want none", problems, err)
				}
			})
		})
	}
}

// noteBuilds records the builds of an App on its volumes, as the resources do after an apply.
func (s *sim) noteBuilds(a inventory.App) {
	s.T.Helper()
	w := retained.Workload{Name: a.Name, Apps: []inventory.App{a}, ImageOf: func(*inventory.Instance) string { return s.Desired.App.Image }}
	must(s.T, retained.On(s.Engine).RecordBuilds(s.Context(), w, true))
}
